//! Several numbers modulo 2^255 - 19, side by side: the same step is done to all of them at once.
//!
//! What comes out of a multiplication is *short*: its digits are carried. Sums and differences need not be, so each step says how many short numbers' sum
//! it takes. Steps are joined without calls only inside of `Field::run`: what is done often is `#[inline(always)]`, so that it gets there.

mod avx2;
mod ifma;
#[cfg(test)]
mod tests;

pub use {avx2::Four, ifma::Eight};

/// Below 2^255 - 19, the lower half first.
pub type Number = [u128; 2];

/// N numbers. None can be made on a processor that lacks their instructions.
pub trait Field<const N: usize>: Copy {
    /// One number, where it is kept.
    type Packed: Copy;

    /// Whether this processor has the instructions.
    fn is_available() -> bool;
    /// Does this work, compiled with them.
    fn run<T>(work: impl FnOnce() -> T) -> T;
    /// Of each number the lower 255 bits.
    fn of(numbers: [Number; N]) -> Self;
    /// From N places.
    fn unpacked(packed: [&Self::Packed; N]) -> Self;
    /// Each number, to be kept.
    fn packed(&self) -> [Self::Packed; N];
    /// Each number for itself, however long it was.
    fn numbers(&self) -> [Number; N];
    /// As long as both together.
    fn plus(&self, other: &Self) -> Self;
    /// `other` is short. The difference is as long as the sum of `self` and two short numbers.
    fn minus(&self, other: &Self) -> Self;
    /// `other` is the sum of at most three short numbers. The difference is as long as the sum of `self` and four.
    fn minus_long(&self, other: &Self) -> Self;
    /// The product, short. `self` is the sum of at most ten short numbers, `other` of three.
    fn times(&self, other: &Self) -> Self;
    /// As `times` itself, in little more than half the steps. `self` is the sum of at most three short numbers.
    fn square(&self) -> Self;
    /// The same number, short.
    fn shortened(&self) -> Self;
    /// Where `from_other` says so, the other number.
    fn or(&self, other: &Self, from_other: [bool; N]) -> Self;

    /// The same number in all places.
    #[inline(always)]
    fn all(number: Number) -> Self {
        Self::of([number; N])
    }

    /// Squared so many times.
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

    /// To the power of 2^252 - 3, which is (p - 5) / 8: the way to a square root.
    fn root_power(&self) -> Self {
        let to_2 = self.square();
        let to_9 = to_2.squared(2).times(self);
        let to_11 = to_9.times(&to_2);
        // 2^n - 1.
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

/// Each step is the type's own function of that name, which is compiled for these instructions.
macro_rules! field {
    ($type:ty, $lanes:literal, $packed:ty, $($feature:tt)*) => {
        impl super::Field<$lanes> for $type {
            type Packed = $packed;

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
            // SAFETY: `self` was made, so the processor has the instructions.
            unsafe { Self::$name(self, $($argument),*) }
        }
    };
}
use field;

/// From a number below 2^255.
fn reduced([low, high]: [u128; 2]) -> Number {
    // At least the modulus, if 19 more reach 2^255.
    let (low_more, over) = low.overflowing_add(19);
    let high_more = high + u128::from(over);
    if high_more >> 127 == 1 { [low_more, high_more & (u128::MAX >> 1)] } else { [low, high] }
}
