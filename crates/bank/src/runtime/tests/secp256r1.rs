//! The curve syscalls for secp256r1 (SIMD-0565), compared with OpenSSL's implementation of P-256.

use {
    super::{
        GateState::{Active, Off},
        account, open_bank,
        program::{
            Arg::{self, Bytes, Output, Value},
            Program, UNTOUCHED, call_syscall, call_syscall_from, records,
        },
        send, unique_address,
    },
    crate::{Bank, tests::SOL},
    agave_feature_set::{account_data_direct_mapping, virtual_address_space_adjustments},
    openssl::{
        bn::{BigNum, BigNumContext},
        ec::{EcGroup, EcPoint, PointConversionForm},
        nid::Nid,
    },
    sha2::{Digest, Sha256},
    solana_account::ReadableAccount,
    solana_instruction::{AccountMeta, Instruction},
    solana_instruction_error::InstructionError::{ComputationalBudgetExceeded, ProgramFailedToComplete},
    std::sync::Arc,
    tandem_epoch::gate_ids::SECP256R1_SYSCALLS,
};

const VALIDATE: &str = "sol_curve_validate_point";
const DECOMPRESS: &str = "sol_curve_decompress";
const GROUP_OP: &str = "sol_curve_group_op";
const MULTISCALAR: &str = "sol_curve_multiscalar_mul";

const LITTLE_ENDIAN: u64 = 7;
const BIG_ENDIAN: u64 = 0x87;
const ADD: u64 = 0;
const SUBTRACT: u64 = 1;
const MULTIPLY: u64 = 2;

const INFINITY: [u8; 64] = [0; 64];
const UNMAPPED: Arg = Value(0);

/// OpenSSL's P-256 as the reference implementation, with the syscalls' big-endian encoding of points and scalars.
struct Reference(EcGroup);

impl Reference {
    fn new() -> Self {
        Self(EcGroup::from_curve_name(Nid::X9_62_PRIME256V1).unwrap())
    }

    fn decode_sec1(&self, bytes: &[u8]) -> Option<EcPoint> {
        EcPoint::from_bytes(&self.0, bytes, &mut context()).ok()
    }

    fn decode(&self, point: &[u8]) -> Option<EcPoint> {
        // SEC 1 encodes infinity as one zero byte, and puts a 4 before two coordinates.
        self.decode_sec1(&if point == INFINITY { vec![0] } else { [&[4], point].concat() })
    }

    fn encode(&self, point: &EcPoint) -> Vec<u8> {
        let sec1 = point.to_bytes(&self.0, PointConversionForm::UNCOMPRESSED, &mut context()).unwrap();
        if point.is_infinity(&self.0) { INFINITY.to_vec() } else { sec1[1..].to_vec() }
    }

    fn add(&self, left: &[u8], right: &[u8]) -> Option<Vec<u8>> {
        let (left, right, mut sum) = (self.decode(left)?, self.decode(right)?, EcPoint::new(&self.0).unwrap());
        sum.add(&self.0, &left, &right, &mut context()).unwrap();
        Some(self.encode(&sum))
    }

    fn negate(&self, point: &[u8]) -> Option<Vec<u8>> {
        let mut point = self.decode(point)?;
        point.invert2(&self.0, &mut context()).unwrap();
        Some(self.encode(&point))
    }

    fn multiply(&self, scalar: &[u8], point: &[u8]) -> Option<Vec<u8>> {
        let scalar = Some(BigNum::from_slice(scalar).unwrap()).filter(|scalar| *scalar < self.order())?;
        let (point, mut product) = (self.decode(point)?, EcPoint::new(&self.0).unwrap());
        product.mul2(&self.0, &point, &scalar, &mut context()).unwrap();
        Some(self.encode(&product))
    }

    fn order(&self) -> BigNum {
        let mut order = BigNum::new().unwrap();
        self.0.order(&mut order, &mut context()).unwrap();
        order
    }

    fn field_prime(&self) -> Vec<u8> {
        let [mut prime, mut a, mut b] = [(); 3].map(|()| BigNum::new().unwrap());
        self.0.components_gfp(&mut prime, &mut a, &mut b, &mut context()).unwrap();
        prime.to_vec()
    }

    fn random_point(&self, seed: u64) -> Vec<u8> {
        let mut point = EcPoint::new(&self.0).unwrap();
        point.mul_generator2(&self.0, &BigNum::from_slice(&random_scalar(seed)).unwrap(), &mut context()).unwrap();
        self.encode(&point)
    }

    /// Returns four valid points and three invalid ones.
    fn sample_points(&self) -> Vec<Vec<u8>> {
        let point = self.random_point(1);
        let mut off_curve = point.clone();
        off_curve[63] ^= 1;
        // The curve has a point with x = 0. The field prime is congruent to 0, but it is not a canonical coordinate.
        let at_zero = self.encode(&self.decode_sec1(&[&[2], &[0; 32][..]].concat()).unwrap());
        let not_reduced = [&self.field_prime(), &at_zero[32..]].concat();
        vec![INFINITY.to_vec(), self.negate(&point).unwrap(), point, at_zero, off_curve, not_reduced, vec![0xff; 64]]
    }

    /// Returns the valid scalars 0, 1, a random one and order − 1, and the invalid ones order and 2^256 − 1.
    fn sample_scalars(&self) -> Vec<Vec<u8>> {
        let mut below_order = self.order();
        below_order.sub_word(1).unwrap();
        let one = [&[0; 31][..], &[1]].concat();
        vec![vec![0; 32], one, random_scalar(2), below_order.to_vec(), self.order().to_vec(), vec![0xff; 32]]
    }
}

#[test]
fn validation_agrees_with_openssl() {
    let (bank, reference) = (bank_with_gate(), Reference::new());
    for curve in [LITTLE_ENDIAN, BIG_ENDIAN] {
        for (index, point) in reference.sample_points().iter().enumerate() {
            let is_valid = reference.decode(point).is_some();
            assert_eq!(is_valid, index < 4);
            let outcome = call_syscall(&bank, VALIDATE, &[Value(curve), Bytes(&in_order(curve, point))]);
            assert_eq!((outcome.result, outcome.units), (Ok((u64::from(!is_valid), UNTOUCHED.to_vec())), 20));
        }
    }
}

#[test]
fn decompression_agrees_with_openssl() {
    let (bank, reference) = (bank_with_gate(), Reference::new());
    // About half of the random coordinates belong to no point.
    let coordinates: Vec<_> = (0..8).map(random_scalar).chain([vec![0; 32], reference.field_prime()]).collect();
    let mut valid_count = 0;
    for curve in [LITTLE_ENDIAN, BIG_ENDIAN] {
        for (x, prefix) in coordinates.iter().flat_map(|x| [0, 2, 3, 4].map(|prefix| (x, prefix))) {
            let expected = reference.decode_sec1(&[&[prefix], &x[..]].concat()).map(|point| reference.encode(&point));
            valid_count += usize::from(expected.is_some());
            let compressed = [vec![prefix], in_order(curve, x)].concat();
            check(&bank, DECOMPRESS, curve, &[Bytes(&compressed)], expected, 610);
        }
    }
    assert!((8..36).contains(&valid_count), "some random coordinates are valid and some are not: {valid_count}");
}

/// The tested pairs of points include infinity on either side, P + P and P + (−P).
#[test]
fn addition_and_subtraction_agree_with_openssl() {
    let (bank, reference) = (bank_with_gate(), Reference::new());
    let points = reference.sample_points();
    assert_eq!(reference.add(&points[1], &points[2]), Some(INFINITY.to_vec()));
    for curve in [LITTLE_ENDIAN, BIG_ENDIAN] {
        for (left, right) in points.iter().flat_map(|left| points.iter().map(move |right| (left, right))) {
            let difference = reference.negate(right).and_then(|negated| reference.add(left, &negated));
            for (operation, expected) in [(ADD, reference.add(left, right)), (SUBTRACT, difference)] {
                let (left, right) = (in_order(curve, left), in_order(curve, right));
                check(&bank, GROUP_OP, curve, &[Value(operation), Bytes(&left), Bytes(&right)], expected, 520);
            }
        }
    }
}

#[test]
fn multiplication_agrees_with_openssl() {
    let (bank, reference) = (bank_with_gate(), Reference::new());
    for curve in [LITTLE_ENDIAN, BIG_ENDIAN] {
        for scalar in reference.sample_scalars() {
            for point in reference.sample_points() {
                let expected = reference.multiply(&scalar, &point);
                let (scalar, point) = (in_order(curve, &scalar), in_order(curve, &point));
                let (scalar, point) = (Bytes(&scalar), Bytes(&point));
                check(&bank, GROUP_OP, curve, &[Value(MULTIPLY), scalar, point], expected.clone(), 9_000);
                check(&bank, MULTISCALAR, curve, &[scalar, point, Value(1)], expected, 9_000);
            }
        }
    }
}

#[test]
fn multiscalar_multiplication_agrees_with_openssl() {
    let (bank, reference) = (bank_with_gate(), Reference::new());
    let random = |count| (0..count).map(|n| (random_scalar(1_000 + n), reference.random_point(n))).collect::<Vec<_>>();
    let (scalars, points) = (reference.sample_scalars(), reference.sample_points());
    let term = |scalar: usize, point: usize| (scalars[scalar].clone(), points[point].clone());
    let cases = [
        (Vec::new(), 9_000),
        (random(2), 12_800),
        // The most points that a transaction can pay for.
        (random(366), 1_396_000),
        (vec![term(2, 1), term(2, 2)], 12_800),
        (vec![term(0, 2), term(3, 3), term(2, 0)], 16_600),
        // The last term has an invalid scalar, and then an invalid point.
        (vec![term(2, 2), term(4, 0)], 12_800),
        (vec![term(2, 2), term(0, 4)], 12_800),
    ];
    for (terms, units) in cases {
        let add_term = |sum: Vec<u8>, (scalar, point): &(Vec<u8>, Vec<u8>)| {
            reference.add(&sum, &reference.multiply(scalar, point)?)
        };
        let expected = terms.iter().try_fold(INFINITY.to_vec(), add_term);
        let (scalars, points): (Vec<_>, Vec<_>) = terms.iter().cloned().unzip();
        for curve in [LITTLE_ENDIAN, BIG_ENDIAN] {
            let (scalars, points) = (in_order(curve, &scalars.concat()), in_order(curve, &points.concat()));
            let inputs = [Bytes(&scalars), Bytes(&points), Value(terms.len() as u64)];
            check(&bank, MULTISCALAR, curve, &inputs, expected.clone(), units);
        }
    }
}

#[test]
fn the_number_of_points_and_the_operation_are_checked_before_the_charge() {
    let bank = bank_with_gate();
    for curve in [LITTLE_ENDIAN, BIG_ENDIAN].map(Value) {
        let multiscalar = |count| {
            call_syscall(
                &bank,
                MULTISCALAR,
                &[curve, Bytes(&[0; 32 * 513]), Bytes(&[0; 64 * 513]), Value(count), Output],
            )
        };
        // 512 points are a valid length, but they cost more units than a transaction can have.
        assert_eq!(multiscalar(512).result, Err(ComputationalBudgetExceeded));
        let unknown_operation = call_syscall(&bank, GROUP_OP, &[curve, Value(3), UNMAPPED, UNMAPPED, UNMAPPED]);
        for (outcome, error) in [
            (multiscalar(513), "InvalidLength"),
            (multiscalar(u64::MAX), "InvalidLength"),
            (unknown_operation, "InvalidAttribute"),
        ] {
            assert!(outcome.last_log.ends_with(error), "{outcome:?}");
            assert_eq!((outcome.result, outcome.units), (Err(ProgramFailedToComplete), 0));
        }
    }
}

#[test]
fn each_syscall_charges_before_it_reads() {
    let bank = bank_with_gate();
    for curve in [LITTLE_ENDIAN, BIG_ENDIAN].map(Value) {
        for (name, args, price) in [
            (VALIDATE, &[curve][..], 20),
            (DECOMPRESS, &[curve], 610),
            (GROUP_OP, &[curve, Value(ADD)], 520),
            (GROUP_OP, &[curve, Value(SUBTRACT)], 520),
            (GROUP_OP, &[curve, Value(MULTIPLY)], 9_000),
            (MULTISCALAR, &[curve, UNMAPPED, UNMAPPED, Value(3)], 16_600),
        ] {
            let call = |units_left| call_syscall_from(&bank, Program::new(), name, args, Some(units_left));
            assert_eq!(call(price - 1).result, Err(ComputationalBudgetExceeded), "{name}");
            let paid = call(price);
            assert!(paid.last_log.contains("Access violation") && paid.units == price, "{name}: {paid:?}");
        }
    }
}

#[test]
fn all_inputs_are_read_before_any_is_judged_and_the_result_is_mapped_last() {
    let bank = bank_with_gate();
    let (curve, invalid, valid) = (Value(BIG_ENDIAN), Bytes(&[0xff; 64]), Bytes(&INFINITY));
    let returned = |name, args: &[Arg]| call_syscall(&bank, name, args).result.map(|(value, _)| value);
    for operation in [ADD, SUBTRACT, MULTIPLY].map(Value) {
        assert_eq!(returned(GROUP_OP, &[curve, operation, invalid, UNMAPPED, Output]), Err(ProgramFailedToComplete));
        assert_eq!(returned(GROUP_OP, &[curve, operation, invalid, valid, UNMAPPED]), Ok(1));
        // The result address is read-only.
        assert_eq!(returned(GROUP_OP, &[curve, operation, valid, valid, valid]), Err(ProgramFailedToComplete));
    }
    assert_eq!(returned(MULTISCALAR, &[curve, invalid, UNMAPPED, Value(1), Output]), Err(ProgramFailedToComplete));
    assert_eq!(returned(MULTISCALAR, &[curve, invalid, valid, Value(1), UNMAPPED]), Ok(1));
    assert_eq!(returned(DECOMPRESS, &[curve, invalid, UNMAPPED]), Ok(1));
}

/// A curve syscall may write its result over its input in account data, which direct mapping copies on the first write.
#[test]
fn the_result_may_overwrite_an_input_in_an_account() {
    let reference = Reference::new();
    let point = reference.random_point(1);
    for state in [Off, Active] {
        let mapping = [virtual_address_space_adjustments::ID, account_data_direct_mapping::ID];
        let bank = open_bank(&[(SECP256R1_SYSCALLS, Active), (mapping[0], state), (mapping[1], state)]);
        let address = unique_address();
        let data = records(&[(address, 64)])[0].data;
        let mut program = Program::new();
        program.syscall(GROUP_OP, &[BIG_ENDIAN, ADD, data, data, data]);
        let program_id = program.install(&bank);
        bank.store_and_count(&address, account(SOL, program_id, point.clone()));
        let call = Instruction::new_with_bytes(program_id, &[], vec![AccountMeta::new(address, false)]);
        assert_eq!(send(&bank, &[call]).status, Ok(()));
        assert_eq!(bank.account(&address).unwrap().data(), reference.add(&point, &point).unwrap());
    }
}

#[test]
fn the_gate_changes_no_other_curve() {
    let (without, with) = (open_bank(&[]), bank_with_gate());
    // The first 32 bytes are the Edwards identity, and the scalar 1. The others encode BLS12-381's infinity.
    let (edwards, bls, compressed_bls) = ([1u8].as_slice(), [0x40].as_slice(), [0xc0].as_slice());
    let [edwards, bls, compressed_bls] = [edwards, bls, compressed_bls].map(|first| [first, &[0; 191]].concat());
    let mut successes = [0; 4];
    for curve in [0, 1, 2, 5, 0x85, 8, 0x107].map(Value) {
        for input in [Bytes(&edwards), Bytes(&bls), Bytes(&compressed_bls)] {
            let calls: [(_, &[Arg]); 4] = [
                (VALIDATE, &[curve, input]),
                (DECOMPRESS, &[curve, input, Output]),
                (GROUP_OP, &[curve, Value(SUBTRACT), input, input, Output]),
                (MULTISCALAR, &[curve, input, input, Value(1), Output]),
            ];
            for ((name, args), count) in calls.into_iter().zip(&mut successes) {
                let outcome = call_syscall(&with, name, args);
                *count += usize::from(matches!(outcome.result, Ok((0, _))));
                assert_eq!(outcome, call_syscall(&without, name, args));
            }
        }
    }
    assert!(successes.iter().all(|count| *count > 0), "{successes:?}");
}

#[test]
fn without_the_gate_the_curve_is_unknown() {
    let bank = open_bank(&[]);
    for name in [VALIDATE, DECOMPRESS, GROUP_OP, MULTISCALAR] {
        for curve in [LITTLE_ENDIAN, BIG_ENDIAN] {
            let outcome = call_syscall(&bank, name, &[Value(curve)]);
            assert!(outcome.last_log.ends_with("InvalidAttribute") && outcome.units == 0, "{name}: {outcome:?}");
        }
    }
}

/// Checks a curve syscall's result and compute units. `expected` is big-endian, or `None` for invalid inputs.
#[track_caller]
fn check(bank: &Bank, name: &'static str, curve: u64, inputs: &[Arg], expected: Option<Vec<u8>>, units: u64) {
    let outcome = call_syscall(bank, name, &[&[Value(curve)], inputs, &[Output]].concat());
    let expected = expected.map_or((1, UNTOUCHED.to_vec()), |point| (0, in_order(curve, &point)));
    assert_eq!((outcome.result, outcome.units), (Ok(expected), units), "{name}, curve {curve:#x}");
}

/// Converts big-endian numbers of 32 bytes each to the byte order of the curve id.
fn in_order(curve: u64, numbers: &[u8]) -> Vec<u8> {
    let mut numbers = numbers.to_vec();
    if curve == LITTLE_ENDIAN {
        numbers.chunks_mut(32).for_each(<[u8]>::reverse);
    }
    numbers
}

fn random_scalar(seed: u64) -> Vec<u8> {
    Sha256::digest(seed.to_le_bytes()).to_vec()
}

fn context() -> BigNumContext {
    BigNumContext::new().unwrap()
}

fn bank_with_gate() -> Arc<Bank> {
    open_bank(&[(SECP256R1_SYSCALLS, Active)])
}
