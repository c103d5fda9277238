//! Sets the variable that the validator's `args` module reads for `--version`.

fn main() {
    println!("cargo:rustc-env=TANDEM_COMMIT=fuzz");
    println!("cargo:rerun-if-changed=build.rs");
}
