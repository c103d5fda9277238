//! Sets the build variable for `--version`, which the validator's `args` module needs to compile in this crate.

fn main() {
    println!("cargo:rustc-env=TANDEM_COMMIT=fuzz");
    println!("cargo:rerun-if-changed=build.rs");
}
