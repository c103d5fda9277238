//! SIMD arithmetic modulo 2^255 - 19, with one field element in each lane.
//!
//! Multiplication propagates carries, so each limb of a product fits its nominal width. Addition and subtraction may
//! skip that, so each operation states how many times that bound its operands' limbs may reach without overflow.
//! Callers use `#[inline(always)]`, because the operations can be inlined only into `Field::run`.

mod avx2;
mod ifma;
#[cfg(test)]
mod tests;

pub use {avx2::Avx2Field, ifma::IfmaField};

/// A field element below 2^255 - 19, with the low 128 bits first.
pub type Number = [u128; 2];

/// A SIMD vector of N field elements. Its constructors panic if the CPU lacks the required instructions.
pub trait Field<const N: usize>: Copy {
    /// The storage form of one field element, for lookup tables.
    type PackedLimbs: Copy;

    /// Returns whether this CPU has the instructions that the backend needs.
    fn is_available() -> bool;
    /// Runs `work` in a function that is compiled with the backend's target features.
    fn run<T>(work: impl FnOnce() -> T) -> T;
    /// Loads the low 255 bits of each number into its lane.
    fn of(numbers: [Number; N]) -> Self;
    /// Gathers N stored elements into one vector.
    fn unpacked(packed: [&Self::PackedLimbs; N]) -> Self;
    /// Splits the SIMD vector into its N field elements, in the form that lookup tables store.
    fn packed(&self) -> [Self::PackedLimbs; N];
    /// Returns the fully reduced value of each lane.
    fn numbers(&self) -> [Number; N];
    /// Adds lane by lane. It need not propagate carries, so a limb may become as large as both operands' together.
    fn plus(&self, other: &Self) -> Self;
    /// Subtracts `other`, whose carries must have been propagated. It may add twice the modulus to avoid underflow, so
    /// each limb may grow by twice its normal maximum.
    fn minus(&self, other: &Self) -> Self;
    /// Subtracts `other`, which may be a sum of three elements without carry propagation. Each limb of the result may
    /// exceed that of `self` by four times a limb's normal maximum.
    fn minus_long(&self, other: &Self) -> Self;
    /// Multiplies and propagates carries. `self` may be a sum of 10 elements with pending carries, and `other` of 3.
    fn times(&self, other: &Self) -> Self;
    /// Squares each lane at about half the cost of `times`. `self` may be a sum of 3 elements with pending carries.
    fn square(&self) -> Self;
    /// Propagates carries, so that each limb has its nominal width again.
    fn shortened(&self) -> Self;
    /// Selects `other` in the lanes where `from_other` is true, and `self` elsewhere.
    fn or(&self, other: &Self, from_other: [bool; N]) -> Self;

    /// Returns a vector with `number` in every lane.
    #[inline(always)]
    fn all(number: Number) -> Self {
        Self::of([number; N])
    }

    /// Squares each lane `times` times.
    #[inline(always)]
    fn squared(&self, times: u32) -> Self {
        Self::run(
            #[inline(always)]
            || {
                let mut result = *self;
                for _ in 0..times {
                    result = result.square();
                }
                result
            },
        )
    }

    /// Raises each lane to the power (p - 5) / 8 = 2^252 - 3, which square roots need.
    fn root_power(&self) -> Self {
        let to_2 = self.square();
        let to_9 = to_2.squared(2).times(self);
        let to_11 = to_9.times(&to_2);
        // `ones_n` is the power 2^n - 1.
        let ones_5 = to_11.square().times(&to_9);
        let ones_10 = ones_5.squared(5).times(&ones_5);
        let ones_20 = ones_10.squared(10).times(&ones_10);
        let ones_40 = ones_20.squared(20).times(&ones_20);
        let ones_50 = ones_40.squared(10).times(&ones_10);
        let ones_100 = ones_50.squared(50).times(&ones_50);
        let ones_200 = ones_100.squared(100).times(&ones_100);
        let ones_250 = ones_200.squared(50).times(&ones_50);
        ones_250.squared(2).times(self)
    }
}

/// Implements `Field` by forwarding to the type's inherent functions, which are compiled with these target features.
macro_rules! field {
    ($type:ty, $lanes:literal, $packed:ty, $($feature:tt)*) => {
        impl super::Field<$lanes> for $type {
            type PackedLimbs = $packed;

            #[inline(always)]
            fn is_available() -> bool {
                $(is_x86_feature_detected!($feature))&&*
            }

            #[inline(always)]
            fn run<T>(work: impl FnOnce() -> T) -> T {
                $(#[target_feature(enable = $feature)])*
                fn with_vectors<T>(work: impl FnOnce() -> T) -> T {
                    work()
                }
                field!(@checked with_vectors(work))
            }

            #[inline(always)]
            fn of(numbers: [Number; $lanes]) -> Self {
                field!(@checked Self::of(numbers))
            }

            #[inline(always)]
            fn unpacked(packed: [&$packed; $lanes]) -> Self {
                field!(@checked Self::unpacked(packed))
            }

            field!(@step packed() -> [$packed; $lanes]);
            field!(@step numbers() -> [Number; $lanes]);
            field!(@step plus(other: &Self) -> Self);
            field!(@step minus(other: &Self) -> Self);
            field!(@step minus_long(other: &Self) -> Self);
            field!(@step times(other: &Self) -> Self);
            field!(@step square() -> Self);
            field!(@step shortened() -> Self);
            field!(@step or(other: &Self, from_other: [bool; $lanes]) -> Self);
        }
    };
    (@checked $call:expr) => {{
        assert!(Self::is_available(), "invariant: the processor was asked first");
        // SAFETY: the processor has the instructions.
        unsafe { $call }
    }};
    (@step $name:ident($($argument:ident: $kind:ty),*) -> $result:ty) => {
        #[inline(always)]
        fn $name(&self, $($argument: $kind),*) -> $result {
            // SAFETY: `self` exists, so its constructor has checked that the processor has the instructions.
            unsafe { Self::$name(self, $($argument),*) }
        }
    };
}
use field;

/// Reduces a number below 2^255 modulo 2^255 - 19.
fn reduced([low, high]: [u128; 2]) -> Number {
    // The number is at least the modulus if adding 19 reaches 2^255.
    let (low_more, over) = low.overflowing_add(19);
    let high_more = high + u128::from(over);
    if high_more >> 127 == 1 { [low_more, high_more & (u128::MAX >> 1)] } else { [low, high] }
}
