//! A loader v3 entry point that adds agave 4.5's changes (SIMD-0684, SIMD-0685) to the linked SVM's loader.

mod deploy;

use {
    super::batch_gates::BatchGates,
    solana_bpf_loader_program::Entrypoint as EngineLoader,
    solana_builtins::prototype::BuiltinPrototype,
    solana_instruction_error::InstructionError,
    solana_program_runtime::{
        invoke_context::{BuiltinFunctionRegisterer, InvokeContext},
        solana_sbpf::program::BuiltinFunctionDefinition,
    },
    solana_sdk_ids::{bpf_loader_upgradeable, native_loader},
    std::error::Error,
};

/// Returns the function that registers a builtin's entry point: ours for loader v3, and agave's for all others.
pub(crate) fn register_fn(builtin: &BuiltinPrototype) -> BuiltinFunctionRegisterer {
    if bpf_loader_upgradeable::check_id(&builtin.program_id) { LoaderV3::register } else { builtin.register_fn }
}

/// The entry point of loader v3. The runtime also calls it to execute each program that the loader owns.
struct LoaderV3;

/// A loader v3 instruction for which the linked SVM version would give another result than agave 4.5.
enum ChangedInstruction {
    DeployWithMaxDataLen { max_data_len: usize },
    ExtendProgram,
}

impl BuiltinFunctionDefinition<InvokeContext<'static, 'static>> for LoaderV3 {
    type Error = Box<dyn Error>;

    fn rust(
        context: &mut InvokeContext<'static, 'static>,
        _: u64,
        _: u64,
        _: u64,
        _: u64,
        _: u64,
    ) -> Result<u64, Self::Error> {
        let Some(instruction) = changed_instruction(context)? else {
            return EngineLoader::rust(context, 0, 0, 0, 0, 0);
        };
        context.consume_checked(LOADER_COMPUTE_UNITS)?;
        match instruction {
            ChangedInstruction::DeployWithMaxDataLen { max_data_len } => deploy::process(context, max_data_len)?,
            ChangedInstruction::ExtendProgram => return Err(InstructionError::InvalidInstructionData.into()),
        }
        Ok(0)
    }
}

/// Returns the current loader v3 instruction if agave 4.5 changed it, or `None` to leave it to the linked loader.
fn changed_instruction(context: &InvokeContext) -> Result<Option<ChangedInstruction>, InstructionError> {
    let instruction = context.transaction_context.get_current_instruction_context()?;
    let calls_loader = bpf_loader_upgradeable::check_id(instruction.get_program_key()?)
        && native_loader::check_id(&instruction.get_program_owner()?);
    if !calls_loader {
        return Ok(None);
    }
    let Some((tag, fields)) = instruction.get_instruction_data().split_first_chunk() else {
        return Ok(None);
    };
    let gates = BatchGates::current();
    Ok(match (u32::from_le_bytes(*tag), fields.first_chunk()) {
        (EXTEND_PROGRAM_TAG, _) if gates.remove_extend_program => Some(ChangedInstruction::ExtendProgram),
        // agave 4.5 checks the program account's writability and owner early, with or without the gate. A deployment
        // that fails this check never reaches the one step that the gate changes.
        (DEPLOY_TAG, Some(length))
            if gates.allow_prefunded_program_data || deploy::has_unusable_program_account(&instruction) =>
        {
            Some(ChangedInstruction::DeployWithMaxDataLen { max_data_len: usize::from_le_bytes(*length) })
        }
        _ => None,
    })
}

/// The compute units of every loader v3 instruction. The value is repeated here because agave's constant is private.
const LOADER_COMPUTE_UNITS: u64 = 2_370;
const DEPLOY_TAG: u32 = 2;
const EXTEND_PROGRAM_TAG: u32 = 6;
