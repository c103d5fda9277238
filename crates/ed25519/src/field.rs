//! SIMD arithmetic modulo 2^255 - 19, with one field element in each lane.
//!
//! A product is *carried*: its limbs have their nominal width. Sums and differences need not be, so each operation
//! bounds its operands as a sum of so many carried values. Operations are inlined only inside `Field::run`, so hot code
//! is `#[inline(always)]`.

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
    /// Returns each lane in its storage form.
    fn packed(&self) -> [Self::PackedLimbs; N];
    /// Returns the fully reduced value of each lane.
    fn numbers(&self) -> [Number; N];
    /// Adds lane by lane. The limb bound of the result is the sum of the operands' bounds.
    fn plus(&self, other: &Self) -> Self;
    /// Subtracts `other`, whose limbs must have their nominal width. The limb bound grows by twice the nominal one.
    fn minus(&self, other: &Self) -> Self;
    /// Subtracts `other`, whose limbs may be 3 times the nominal bound. The bound of `self` grows by 4 nominal ones.
    fn minus_long(&self, other: &Self) -> Self;
    /// Multiplies and propagates carries. The limbs of `self` may be 10 times the nominal bound, and `other`'s 3 times.
    fn times(&self, other: &Self) -> Self;
    /// Squares each lane at about half the cost of `times`. The limbs may be 3 times their nominal bound.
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
