//! Verifies many validators' signatures of the same vote with two pairings in total, instead of two for each.
//!
//! `verify_sum` checks the plain aggregate, at two point additions per signer. It proves nothing about a subset,
//! because two invalid signatures can cancel out, so the caller must count all of the votes or none.
//!
//! `verify_each` gives each signature a random weight, which costs several times as much. A subgroup check of each
//! signature would cost more than everything else, so the weighted sum is built digit by digit and the partial sums are
//! checked instead. The order of a component outside the subgroup divides the cofactor, whose smallest prime factor is
//! 13, so it escapes at most one such check in eight. Invalid signatures are found by bisection, so that one of them
//! does not cost a pairing for each honest voter.

mod sums;

use {
    crate::{AggregateSignature, BlsPublicKey, Vote},
    blst::{
        BLST_ERROR::BLST_SUCCESS,
        Pairing, blst_p1_affine, blst_p2_affine,
        min_pk::{AggregatePublicKey, AggregateSignature as BlstAggregate, Signature},
    },
    solana_bls_signatures::hash::HASH_TO_POINT_DST,
    std::iter,
    sums::{sum_of_keys, sum_of_signatures},
};

/// Returns the aggregate of these signatures of `vote`, or `None` if it does not verify against their keys.
pub fn verify_sum(vote: Vote, shred_version: u16, signed: &[(BlsPublicKey, [u8; 192])]) -> Option<AggregateSignature> {
    let ((key, signature), others) = signed.split_first()?;
    let mut keys = AggregatePublicKey::from_public_key(&key.point);
    let mut sum = BlstAggregate::from_signature(&Signature::deserialize(signature).ok()?);
    for (key, signature) in others {
        keys.add_public_key(&key.point, false).ok()?;
        sum.add_signature(&Signature::deserialize(signature).ok()?, false).ok()?;
    }
    let sum = sum.to_signature();
    let is_true = holds(&keys.to_public_key().into(), &sum.into(), &vote.signed_bytes(shred_version));
    is_true.then(|| AggregateSignature::of_verified(sum.serialize()))?
}

/// Returns whether each signature of `vote` is valid. `random` must return unpredictable bytes, which weight the
/// signatures so that invalid ones cannot cancel out.
pub fn verify_each(
    vote: Vote,
    shred_version: u16,
    signed: &[(BlsPublicKey, [u8; 192])],
    mut random: impl FnMut() -> [u8; 32],
) -> Vec<bool> {
    let message = vote.signed_bytes(shred_version);
    let (mut places, mut batch) = (Vec::with_capacity(signed.len()), Batch::default());
    for (place, (key, signature)) in signed.iter().enumerate() {
        // Deserializing checks that the point is on the curve.
        if let Ok(signature) = Signature::deserialize(signature) {
            places.push(place);
            batch.keys.push(key.point.into());
            batch.signatures.push(signature.into());
        }
    }
    let mut are_true = vec![false; signed.len()];
    let mut results = Vec::with_capacity(places.len());
    if !places.is_empty() {
        verify_by_bisection(&batch.keys, &batch.signatures, &message, &mut random, &mut results);
    }
    for (place, is_true) in places.into_iter().zip(results) {
        are_true[place] = is_true;
    }
    are_true
}

#[derive(Default)]
struct Batch {
    keys: Vec<blst_p1_affine>,
    signatures: Vec<blst_p2_affine>,
}

fn verify_by_bisection(
    keys: &[blst_p1_affine],
    signatures: &[blst_p2_affine],
    message: &[u8],
    random: &mut impl FnMut() -> [u8; 32],
    results: &mut Vec<bool>,
) {
    let all_hold = match (keys, signatures) {
        ([key], [signature]) => holds(key, signature, message),
        _ => all_hold(keys, signatures, message, random),
    };
    if all_hold || keys.len() == 1 {
        results.extend(iter::repeat_n(all_hold, keys.len()));
        return;
    }
    let ((keys, other_keys), (signatures, others)) =
        (keys.split_at(keys.len() / 2), signatures.split_at(signatures.len() / 2));
    verify_by_bisection(keys, signatures, message, random, results);
    verify_by_bisection(other_keys, others, message, random, results);
}

fn all_hold(
    keys: &[blst_p1_affine],
    signatures: &[blst_p2_affine],
    message: &[u8],
    random: &mut impl FnMut() -> [u8; 32],
) -> bool {
    let mut weight = || {
        let [a, b, c, d, e, f, g, h, ..] = random();
        u64::from_le_bytes([a, b, c, d, e, f, g, h]) >> (u64::BITS - WEIGHT_BITS)
    };
    let weights: Vec<u64> = keys.iter().map(|_| weight()).collect();
    let Some(sum) = sum_in_group(signatures, &weights) else { return false };
    holds(&sum_of_keys(keys, &weights, WEIGHT_BITS), &sum.to_signature().into(), message)
}

/// Returns the weighted sum of the signatures, or `None` if one of them is outside the G2 subgroup.
fn sum_in_group(signatures: &[blst_p2_affine], weights: &[u64]) -> Option<BlstAggregate> {
    if signatures.len() < SMALL_BATCH {
        let are_in_group = signatures.iter().all(|signature| Signature::from(*signature).validate(true).is_ok());
        return are_in_group.then(|| sum_of_signatures(signatures, weights, WEIGHT_BITS));
    }
    // Use the widest digits that blst handles in one pass over this many points.
    let bits = (signatures.len().ilog2() - 2).min(DIGIT_BITS_MAX);
    let mut sum: Option<BlstAggregate> = None;
    for place in (0..WEIGHT_BITS.div_ceil(bits)).rev() {
        let digits: Vec<u64> = weights.iter().map(|weight| (weight >> (place * bits)) % (1 << bits)).collect();
        let mut part = sum_of_signatures(signatures, &digits, bits);
        if place < SUBGROUP_CHECKS && part.validate().is_err() {
            return None;
        }
        if let Some(mut above) = sum {
            for _ in 0..bits {
                let same = above;
                above.add_aggregate(&same);
            }
            part.add_aggregate(&above);
        }
        sum = Some(part);
    }
    sum
}

fn holds(key: &blst_p1_affine, signature: &blst_p2_affine, message: &[u8]) -> bool {
    let mut pairing = Pairing::new(true, HASH_TO_POINT_DST);
    let is_taken = pairing.aggregate(key, false, signature, true, message, &[]) == BLST_SUCCESS;
    pairing.commit();
    is_taken && pairing.finalverify(None)
}

/// The bits of the random factor that each signature is multiplied by in batch verification. Forged signatures then
/// cancel out in one of 2^48 batches, which is enough because each failed attempt gets its sender banned.
const WEIGHT_BITS: u32 = 48;
const DIGIT_BITS_MAX: u32 = 7;
/// The most partial sums of a signature batch that are checked to be in the G2 subgroup, instead of checking each
/// signature. The largest batches have only seven. A bad point passes all checks less than once in 2^24 tries.
const SUBGROUP_CHECKS: u32 = 8;
/// In a batch of fewer BLS signatures than this, each is checked separately for membership in the G2 subgroup.
const SMALL_BATCH: usize = 32;

#[cfg(test)]
mod tests {
    use {
        super::*,
        solana_bls_signatures::{Keypair, PubkeyCompressed, SignatureProjective},
        tandem_types::{BlockId, Hash},
    };

    const VOTE: Vote = Vote::Notarize { slot: 5, block: BlockId(Hash::new_from_array([7; 32])) };

    fn pair(n: u8) -> Keypair {
        Keypair::derive(&[n; 32]).unwrap()
    }

    fn key(n: u8) -> BlsPublicKey {
        BlsPublicKey::read(PubkeyCompressed::from(*pair(n).public).0).unwrap()
    }

    fn signature(n: u8, vote: Vote) -> SignatureProjective {
        pair(n).sign(&vote.signed_bytes(9))
    }

    fn check_bytes(signed: &[(u8, [u8; 192])]) -> Vec<bool> {
        let signed: Vec<_> = signed.iter().map(|(n, signature)| (key(*n), *signature)).collect();
        let mut next = 0_u8;
        verify_each(VOTE, 9, &signed, || {
            std::array::from_fn(|_| {
                next = next.wrapping_mul(37).wrapping_add(101);
                next
            })
        })
    }

    fn check(signed: &[(u8, SignatureProjective)]) -> Vec<bool> {
        let bytes = |signature| solana_bls_signatures::Signature::from(signature).0;
        check_bytes(&signed.iter().map(|(n, signature)| (*n, bytes(*signature))).collect::<Vec<_>>())
    }

    #[test]
    fn true_ones_are_told_from_false_ones() {
        let good = |n| (n, signature(n, VOTE));
        assert_eq!(check(&[]), [false; 0]);
        assert_eq!(check(&[good(1)]), [true]);
        assert_eq!(check(&[good(1), good(2), good(3)]), [true; 3]);
        let of_another = (2, signature(2, Vote::Skip { slot: 5 }));
        assert_eq!(check(&[of_another]), [false]);
        assert_eq!(check(&[good(1), of_another, good(3)]), [true, false, true]);
        assert_eq!(verify_each(VOTE, 9, &[(key(1), [1; 192])], || [1; 32]), [false], "no point of the curve");
        let mut many: Vec<_> = (0..60).map(good).collect();
        assert_eq!(check(&many), [true; 60]);
        for place in [3, 4, 41] {
            many[place].1 = signature(many[place].0, Vote::Finalize { slot: 5 });
        }
        let results: Vec<usize> =
            check(&many).iter().enumerate().filter(|(_, is_true)| !**is_true).map(|(n, _)| n).collect();
        assert_eq!(results, [3, 4, 41]);
    }

    fn sum_of(signed: &[(u8, SignatureProjective)]) -> Option<AggregateSignature> {
        let bytes = |signature| solana_bls_signatures::Signature::from(signature).0;
        verify_sum(VOTE, 9, &signed.iter().map(|(n, signature)| (key(*n), bytes(*signature))).collect::<Vec<_>>())
    }

    #[test]
    fn a_sum_holds_when_all_have_signed_whoever_has_sent_what() {
        let [one, two, three] = [1, 2, 3].map(|n| signature(n, VOTE));
        let mut each = AggregateSignature::default();
        [(1, one), (2, two), (3, three)].iter().for_each(|signed| each.add(&sum_of(&[*signed]).unwrap()));
        assert_eq!(sum_of(&[(1, one), (2, two), (3, three)]), Some(each));
        assert_eq!(sum_of(&[(1, two), (2, one), (3, three)]), Some(each));
        assert_eq!(sum_of(&[(1, one), (2, two), (4, three)]), None);
        assert_eq!(sum_of(&[(1, one), (2, signature(2, Vote::Skip { slot: 5 }))]), None);
        assert_eq!(sum_of(&[(1, one), (2, SignatureProjective::identity())]), None);
        assert_eq!(sum_of(&[]), None);
        assert_eq!(verify_sum(VOTE, 9, &[(key(1), [1; 192])]), None, "no point of the curve");
    }

    /// Summing weighted signatures digit by digit must equal blst's sum. Other tests would miss a wrong sum, because
    /// verification then splits the batch and still reaches the right result.
    #[test]
    fn the_sum_by_digits_is_the_sum() {
        let bytes = |n| solana_bls_signatures::Signature::from(signature(n, VOTE)).0;
        let some: Vec<blst_p2_affine> = (0..7).map(|n| Signature::deserialize(&bytes(n)).unwrap().into()).collect();
        for count in [SMALL_BATCH, 64, 128, 256, 2_000] {
            let signatures: Vec<_> = some.iter().copied().cycle().take(count).collect();
            let weight = |n: u64| n.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (u64::BITS - WEIGHT_BITS);
            let weights: Vec<u64> = (0..count as u64).map(weight).collect();
            let whole = sum_of_signatures(&signatures, &weights, WEIGHT_BITS).to_signature();
            assert_eq!(sum_in_group(&signatures, &weights).unwrap().to_signature(), whole, "{count}");
        }
    }

    /// Two validators swap their signatures of one vote. The sum is unchanged, but both must be found invalid.
    #[test]
    fn false_ones_do_not_make_up_for_each_other() {
        let [one, other] = [1, 2].map(|n| signature(n, VOTE));
        assert_eq!(check(&[(1, other), (2, one), (3, signature(3, VOTE))]), [false, false, true]);
    }

    /// The order of BLS12-381's signature curve divided by 13², in hex. Multiplying by it gives a point of order 13.
    const ALL_BUT_13: &str = "4005449cda731a7136c440a0c65b728ba1c1fa6b6708356f3b9bdc84396cab33907d71557a7d33677f5d45f7cedb8cf\
                              dac10ff1fc5b48d6461e907737d78e96568f2d18c750b4b3ca5c33c3fd8ff8a70629888281914529f4e3380941cfdd";

    /// A signature plus a point outside the G2 subgroup must be rejected. It passes the pairing check, but other
    /// validators would refuse a certificate that includes it.
    #[test]
    fn a_signature_with_something_from_outside_the_group_is_none() {
        let stray = stray();
        for count in [1, 2, 30, 40, 100, 255] {
            let mut signed: Vec<_> =
                (0..count).map(|n| (n, solana_bls_signatures::Signature::from(signature(n, VOTE)).0)).collect();
            let place = usize::from(count / 2);
            let mut spoiled = BlstAggregate::from_signature(&Signature::deserialize(&signed[place].1).unwrap());
            spoiled.add_signature(&stray, false).unwrap();
            signed[place].1 = spoiled.to_signature().serialize();
            let mut expected = vec![true; usize::from(count)];
            expected[place] = false;
            assert_eq!(check_bytes(&signed), expected, "{count}");
            let signed: Vec<_> = signed.into_iter().map(|(n, signature)| (key(n), signature)).collect();
            assert_eq!(verify_sum(VOTE, 9, &signed), None, "{count}");
        }
    }

    /// Returns a curve point of order 13.
    fn stray() -> Signature {
        let of_curve = (0..=u8::MAX).filter_map(|x| {
            let mut compressed = [0; 96];
            (compressed[0], compressed[95]) = (0x80, x);
            Signature::uncompress(&compressed).ok()
        });
        let stray = of_curve.map(|point| times(&point, ALL_BUT_13)).find(|point| !is_nothing(point)).unwrap();
        assert!(is_nothing(&times(&stray, "d")) && stray.validate(false).is_err());
        stray
    }

    fn is_nothing(point: &Signature) -> bool {
        point.validate(true).is_err() && point.validate(false).is_ok()
    }

    /// Multiplies `point` by the hexadecimal number `factor`.
    fn times(point: &Signature, factor: &str) -> Signature {
        let bits = factor.chars().flat_map(|digit| {
            let digit = digit.to_digit(16).unwrap();
            (0..4).rev().map(move |bit| digit >> bit & 1 == 1)
        });
        let mut sum: Option<BlstAggregate> = None;
        for bit in bits {
            if let Some(sum) = &mut sum {
                let same = *sum;
                sum.add_aggregate(&same);
            }
            match &mut sum {
                Some(sum) if bit => sum.add_signature(point, false).unwrap(),
                None if bit => sum = Some(BlstAggregate::from_signature(point)),
                Some(_) | None => {}
            }
        }
        sum.unwrap().to_signature()
    }
}
