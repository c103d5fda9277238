//! Computes weighted sums of BLS keys and signatures on the calling thread. It avoids blst's safe API, because that
//! uses a thread pool, and on a busy machine waking the pool takes longer than the sum.

use {
    blst::{
        blst_p1, blst_p1_affine, blst_p1s_mult_pippenger, blst_p1s_mult_pippenger_scratch_sizeof, blst_p2,
        blst_p2_affine, blst_p2s_mult_pippenger, blst_p2s_mult_pippenger_scratch_sizeof, limb_t,
        min_pk::{AggregatePublicKey, AggregateSignature},
    },
    std::ptr::null,
};

/// Returns the weighted sum of the public keys. Each weight must fit into `bits` bits.
pub(super) fn sum_of_keys(keys: &[blst_p1_affine], weights: &[u64], bits: u32) -> blst_p1_affine {
    let sum: blst_p1 = sum(blst_p1s_mult_pippenger, blst_p1s_mult_pippenger_scratch_sizeof, keys, weights, bits);
    AggregatePublicKey::from(sum).to_public_key().into()
}

/// Returns the weighted sum of the signatures. Each weight must fit into `bits` bits.
pub(super) fn sum_of_signatures(signatures: &[blst_p2_affine], weights: &[u64], bits: u32) -> AggregateSignature {
    let sum: blst_p2 = sum(blst_p2s_mult_pippenger, blst_p2s_mult_pippenger_scratch_sizeof, signatures, weights, bits);
    sum.into()
}

type MultiplyFn<Point, Sum> =
    unsafe extern "C" fn(*mut Sum, *const *const Point, usize, *const *const u8, usize, *mut limb_t);

/// Runs a multi-scalar multiplication. `multiply` and `scratch_bytes` must be blst's functions for the same group.
fn sum<Point, Sum: Default>(
    multiply: MultiplyFn<Point, Sum>,
    scratch_bytes: unsafe extern "C" fn(usize) -> usize,
    points: &[Point],
    weights: &[u64],
    bits: u32,
) -> Sum {
    assert!(!points.is_empty() && points.len() == weights.len() && (1..=u64::BITS).contains(&bits));
    let bytes = |weight: &u64| weight.to_le_bytes().into_iter().take(bits.div_ceil(8) as usize);
    let weights: Vec<u8> = weights.iter().flat_map(bytes).collect();
    let mut sum = Sum::default();
    // SAFETY: blst reads a list whose second pointer is null as one array. Both arrays have `points.len()` items, each
    // weight has the bytes that `bits` needs, and the scratch buffer has the size that blst asks for.
    unsafe {
        let mut scratch: Vec<limb_t> = vec![0; scratch_bytes(points.len()).div_ceil(size_of::<limb_t>())];
        let (points_list, weights_list) = ([points.as_ptr(), null()], [weights.as_ptr(), null()]);
        let (count, bits) = (points.len(), bits as usize);
        multiply(&mut sum, points_list.as_ptr(), count, weights_list.as_ptr(), bits, scratch.as_mut_ptr());
    }
    sum
}
