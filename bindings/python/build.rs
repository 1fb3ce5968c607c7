//! Defines `Py_GIL_DISABLED` and PyO3's other `cfg` flags. Also lets plain `cargo build` link the extension on macOS, where
//! Python's symbols must be declared as resolved at load time.

fn main() {
    pyo3_build_config::use_pyo3_cfgs();
    pyo3_build_config::add_extension_module_link_args();
    println!("cargo::rerun-if-changed=build.rs");
}
