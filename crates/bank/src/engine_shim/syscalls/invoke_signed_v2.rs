//! SIMD-0670: `sol_invoke_signed_v2(instruction, seeds, seed_count)`, a CPI without account infos.
//!
//! The calling program names accounts by their index in its own instruction, and the runtime reads and updates them in
//! its serialized input. The compute units equal those of `sol_invoke_signed_c` with one account info per account meta.

use {
    super::Error,
    solana_instruction::{AccountMeta, Instruction},
    solana_instruction_error::InstructionError,
    solana_program_runtime::{
        cpi::{CallerAccount, CpiError, SyscallInvokeSigned, TranslatedAccount, cpi_common},
        invoke_context::InvokeContext,
        memory::{MemoryTranslationError, translate_slice, translate_type, translate_type_mut_for_cpi},
        memory_context::SerializedAccountMetadata,
        solana_sbpf::{ebpf::MM_INPUT_START, program::BuiltinFunctionDefinition},
    },
    solana_svm_log_collector::ic_msg,
    solana_transaction_context::{IndexOfAccount, MAX_ACCOUNTS_PER_INSTRUCTION, MAX_INSTRUCTION_DATA_LEN},
    tandem_types::Pubkey,
};

/// The instruction in VM memory. It has the layout of C's `SolInstruction`.
#[derive(Clone, Copy)]
#[repr(C)]
struct CpiInstruction {
    program_id_addr: u64,
    accounts_addr: u64,
    accounts_len: u64,
    data_addr: u64,
    data_len: u64,
}

/// One account meta of a CPI in VM memory. The flags are bytes, because a program can put any value there.
#[repr(C)]
struct CpiAccount {
    index_in_caller: IndexOfAccount,
    is_writable: u8,
    is_signer: u8,
}

/// The account in the calling program's serialized input that a CPI's account meta refers to.
struct SerializedAccount<'a> {
    /// The account's address as it is now in the calling program's serialized input, which the program may overwrite.
    key: &'a Pubkey,
    record_addr: u64,
}

pub(super) struct InvokeSignedV2;

impl BuiltinFunctionDefinition<InvokeContext<'_, '_>> for InvokeSignedV2 {
    type Error = Error;

    fn rust(
        context: &mut InvokeContext<'_, '_>,
        instruction_addr: u64,
        seeds_addr: u64,
        seeds_len: u64,
        _: u64,
        _: u64,
    ) -> Result<u64, Error> {
        // Loader v1 serializes a program's input in another, unaligned layout.
        if !context.get_check_aligned() {
            return Err(MemoryTranslationError::UnalignedPointer.into());
        }
        // agave reads the instruction before it charges for the CPI, so a bad address costs no units.
        let CpiInstruction { accounts_addr, accounts_len, .. } = read_instruction(context, instruction_addr)?;
        cpi_common::<Self>(context, instruction_addr, accounts_addr, accounts_len, seeds_addr, seeds_len)
    }
}

impl SyscallInvokeSigned for InvokeSignedV2 {
    fn translate_instruction(addr: u64, context: &InvokeContext) -> Result<Instruction, Error> {
        let memory = context.memory_contexts.memory_mapping()?;
        let raw = read_instruction(context, addr)?;
        let program_id = *translate_type::<Pubkey>(memory, raw.program_id_addr, ALIGNED)?;
        let entries = translate_slice::<CpiAccount>(memory, raw.accounts_addr, raw.accounts_len, ALIGNED)?;
        let data = translate_slice::<u8>(memory, raw.data_addr, raw.data_len, ALIGNED)?;
        check_limits(&raw)?;
        charge_for_bytes(context, raw.data_len)?;
        charge_for_bytes(context, raw.accounts_len * ACCOUNT_META_BYTES)?;

        let caller = context.transaction_context.get_current_instruction_context()?;
        let to_meta = |entry: &CpiAccount| -> Result<AccountMeta, InstructionError> {
            let (is_writable, is_signer) = (flag(entry.is_writable)?, flag(entry.is_signer)?);
            let pubkey = *caller.get_key_of_instruction_account(entry.index_in_caller)?;
            Ok(AccountMeta { pubkey, is_signer, is_writable })
        };
        let accounts = entries.iter().map(to_meta).collect::<Result<_, _>>()?;
        Ok(Instruction { program_id, accounts, data: data.to_vec() })
    }

    fn translate_accounts<'a>(
        entries_addr: u64,
        entries_len: u64,
        context: &InvokeContext,
    ) -> Result<Vec<TranslatedAccount<'a>>, Error> {
        let entries = read_entries(context, entries_addr, entries_len)?;
        let caller = context.transaction_context.get_current_instruction_context()?;
        let callee = context.transaction_context.get_next_instruction_context()?;
        let mut translated = Vec::with_capacity(entries.len());
        for (index_in_callee, passed) in (0..).zip(callee.instruction_accounts()) {
            if callee.is_instruction_account_duplicate(index_in_callee)?.is_some() {
                continue;
            }
            let index_in_caller = caller.get_index_of_account_in_instruction(passed.index_in_transaction)?;
            let account = caller.try_borrow_instruction_account(index_in_caller)?;
            // The flag is deprecated for other uses, but it still decides which accounts a CPI synchronizes.
            #[expect(deprecated)]
            if account.is_executable() {
                charge_for_bytes(context, account.get_data().len() as u64)?;
                continue;
            }
            let record = record(context, index_in_caller)?;
            check_first_entry_with_key(context, &entries, account.get_key(), record)?;
            let caller_account = map_record(context, record)?;
            charge_for_bytes(context, *caller_account.ref_to_len_in_vm)?;
            translated.push(TranslatedAccount {
                index_in_caller,
                caller_account,
                update_caller_account_region: true,
                update_caller_account_info: passed.is_writable(),
            });
        }
        Ok(translated)
    }
}

fn read_instruction(context: &InvokeContext, addr: u64) -> Result<CpiInstruction, Error> {
    Ok(*translate_type(context.memory_contexts.memory_mapping()?, addr, ALIGNED)?)
}

fn check_limits(instruction: &CpiInstruction) -> Result<(), CpiError> {
    let (max_accounts, max_data_len) = (MAX_ACCOUNTS_PER_INSTRUCTION as u64, MAX_INSTRUCTION_DATA_LEN as u64);
    if instruction.accounts_len > max_accounts {
        return Err(CpiError::MaxInstructionAccountsExceeded { num_accounts: instruction.accounts_len, max_accounts });
    }
    if instruction.data_len > max_data_len {
        return Err(CpiError::MaxInstructionDataLenExceeded { data_len: instruction.data_len, max_data_len });
    }
    Ok(())
}

fn flag(byte: u8) -> Result<bool, InstructionError> {
    bool::try_from(byte).map_err(|_| InstructionError::InvalidArgument)
}

/// Resolves a CPI's account metas to the caller's serialized accounts, with the pointer checks and compute units that
/// `sol_invoke_signed_c` applies to account infos. `translate_instruction` has already limited their number.
fn read_entries<'a>(
    context: &'a InvokeContext,
    entries_addr: u64,
    entries_len: u64,
) -> Result<Vec<SerializedAccount<'a>>, Error> {
    if entries_addr.saturating_add(entries_len * size_of::<CpiAccount>() as u64) >= MM_INPUT_START {
        return Err(CpiError::InvalidPointer.into());
    }
    let memory = context.memory_contexts.memory_mapping()?;
    let entries = translate_slice::<CpiAccount>(memory, entries_addr, entries_len, ALIGNED)?;
    charge_for_bytes(context, entries_len * ACCOUNT_INFO_BYTES)?;
    let read = |entry: &CpiAccount| {
        let record = record(context, entry.index_in_caller)?;
        Ok(SerializedAccount { key: translate_type(memory, record.vm_key_addr, ALIGNED)?, record_addr: record.vm_addr })
    };
    entries.iter().map(read).collect()
}

/// Checks that looking up `key` among a CPI's accounts finds that account's own place in the caller's input. agave
/// looks accounts up by the keys in that input, so it fails a program that overwrote or swapped them, and so must we.
fn check_first_entry_with_key(
    context: &InvokeContext,
    entries: &[SerializedAccount],
    key: &Pubkey,
    record: &SerializedAccountMetadata,
) -> Result<(), Error> {
    let Some(first) = entries.iter().find(|entry| entry.key == key) else {
        ic_msg!(context, "Instruction references an unknown account {}", key);
        return Err(InstructionError::MissingAccount.into());
    };
    if first.record_addr != record.vm_addr {
        ic_msg!(context, "Invalid account info pointer `account': {:#x} != {:#x}", first.record_addr, record.vm_addr);
        return Err(CpiError::InvalidPointer.into());
    }
    Ok(())
}

/// Returns where an account of the caller's instruction lies in the caller's serialized input.
fn record<'a>(
    context: &'a InvokeContext,
    index_in_caller: IndexOfAccount,
) -> Result<&'a SerializedAccountMetadata, InstructionError> {
    let records = &context.memory_contexts.memory_context_abi_v1()?.accounts_metadata;
    records.get(usize::from(index_in_caller)).ok_or(InstructionError::MissingAccount)
}

/// Maps the fields of a serialized account that the SVM reads before a CPI and updates after it.
fn map_record<'a>(context: &InvokeContext, record: &SerializedAccountMetadata) -> Result<CallerAccount<'a>, Error> {
    let memory = context.memory_contexts.memory_mapping()?;
    let features = context.get_feature_set();
    let data_len = translate_type_mut_for_cpi::<u64>(memory, record.vm_addr + DATA_LEN_OFFSET, ALIGNED)?;
    // SAFETY: The address and the original length both come from the runtime's own record of one account, and the
    // function refuses a length beyond the space reserved there. Each account is mapped once for a CPI, so the slices
    // do not overlap. `cpi_common` drops them before the syscall returns, while the caller's input is still alive.
    let serialized_data = unsafe {
        CallerAccount::get_serialized_data(
            memory,
            ALIGNED,
            record.vm_data_addr,
            record.original_data_len,
            *data_len as usize,
            features.virtual_address_space_adjustments,
            features.account_data_direct_mapping,
        )
    }?;
    Ok(CallerAccount {
        lamports: translate_type_mut_for_cpi(memory, record.vm_lamports_addr, ALIGNED)?,
        owner: translate_type_mut_for_cpi(memory, record.vm_owner_addr, ALIGNED)?,
        original_data_len: record.original_data_len,
        serialized_data,
        vm_data_addr: record.vm_data_addr,
        ref_to_len_in_vm: data_len,
    })
}

fn charge_for_bytes(context: &InvokeContext, bytes: u64) -> Result<(), Error> {
    context.consume_checked(bytes / context.get_execution_cost().cpi_bytes_per_unit)
}

/// Whether VM pointers must be aligned. Only loader v1 programs are exempt, and they cannot use this syscall.
const ALIGNED: bool = true;
/// The size of an `AccountMeta`, by which SIMD-0339 charges compute units for each account of a CPI.
const ACCOUNT_META_BYTES: u64 = 34;
const ACCOUNT_INFO_BYTES: u64 = 80;
/// The position of the data length in a serialized account, after the flags, key, owner and lamports.
const DATA_LEN_OFFSET: u64 = 80;
