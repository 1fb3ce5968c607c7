//! Sets the library's soname, which contains the full version.

use std::env;

fn main() {
    let version = env::var("CARGO_PKG_VERSION").expect("cargo sets it");
    match env::var("CARGO_CFG_TARGET_OS").as_deref() {
        Ok("linux" | "freebsd" | "netbsd" | "openbsd" | "dragonfly") => {
            println!("cargo::rustc-cdylib-link-arg=-Wl,-soname,libcursus_embedded.so.{version}");
            // The runtime's threads live as long as the process, so dlclose must not unmap their code.
            println!("cargo::rustc-cdylib-link-arg=-Wl,-z,nodelete");
        }
        Ok("macos") => {
            println!("cargo::rustc-cdylib-link-arg=-Wl,-install_name,@rpath/libcursus_embedded.{version}.dylib");
        }
        _ => {}
    }
    println!("cargo::rerun-if-changed=build.rs");
}
