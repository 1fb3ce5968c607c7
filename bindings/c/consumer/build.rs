//! Sets the library's soname.

use std::env;

fn main() {
    // The soname's version does not follow the package version, because releases only add to the ABI.
    // c/cmake/common.cmake has the same value.
    let version = "0.1";
    match env::var("CARGO_CFG_TARGET_OS").as_deref() {
        Ok("linux" | "freebsd" | "netbsd" | "openbsd" | "dragonfly") => {
            println!("cargo::rustc-cdylib-link-arg=-Wl,-soname,libcursus_consumer.so.{version}");
            // The runtime's threads live as long as the process, so dlclose must not unmap their code.
            println!("cargo::rustc-cdylib-link-arg=-Wl,-z,nodelete");
        }
        Ok("macos") => {
            println!("cargo::rustc-cdylib-link-arg=-Wl,-install_name,@rpath/libcursus_consumer.{version}.dylib");
        }
        _ => {}
    }
    println!("cargo::rerun-if-changed=build.rs");
}
