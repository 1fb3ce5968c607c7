//! Names a private key's type if the TLS library cannot sign with it. The library's own error does not say.

use rustls::pki_types::PrivateKeyDer;

pub(super) const SUPPORTED: &str = "RSA with 2048 to 8192 bits, ECDSA with P-256, P-384 or P-521, or Ed25519";

// Object identifiers, as DER encodes them.
const RSA: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01";
const RSA_PSS: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x01\x0a";
const DSA: &[u8] = b"\x2a\x86\x48\xce\x38\x04\x01";
const ED448: &[u8] = b"\x2b\x65\x71";
const EC: &[u8] = b"\x2a\x86\x48\xce\x3d\x02\x01";
const P256: &[u8] = b"\x2a\x86\x48\xce\x3d\x03\x01\x07";
const P384: &[u8] = b"\x2b\x81\x04\x00\x22";
const P521: &[u8] = b"\x2b\x81\x04\x00\x23";

/// Returns `None` if the type is supported or unknown, or the key is damaged.
pub(super) fn unsupported_type(key: &PrivateKeyDer<'_>) -> Option<String> {
    let fields = element(key.secret_der(), 0)?;
    match key {
        PrivateKeyDer::Pkcs1(_) => unsupported_size(fields),
        PrivateKeyDer::Sec1(_) => unsupported_curve(element(element(fields, 2)?, 0)?),
        _ => {
            let algorithm = element(fields, 1)?;
            match element(algorithm, 0)? {
                RSA => unsupported_size(element(element(fields, 2)?, 0)?),
                EC => unsupported_curve(element(algorithm, 1)?),
                RSA_PSS => Some("RSA-PSS".to_owned()),
                DSA => Some("DSA".to_owned()),
                ED448 => Some("Ed448".to_owned()),
                _ => None,
            }
        }
    }
}

fn unsupported_size(rsa_fields: &[u8]) -> Option<String> {
    let modulus = element(rsa_fields, 1)?;
    let bits = 8 * modulus.len() - modulus.first()?.leading_zeros() as usize;
    (!(2048..=8192).contains(&bits)).then(|| format!("RSA with {bits} bits"))
}

fn unsupported_curve(curve: &[u8]) -> Option<String> {
    (![P256, P384, P521].contains(&curve)).then(|| "ECDSA with another curve".to_owned())
}

/// Returns the contents of one of several consecutive DER elements.
fn element(der: &[u8], index: usize) -> Option<&[u8]> {
    let (length, rest) = match der {
        [_tag, length @ 0..=0x7f, rest @ ..] | [_tag, 0x81, length, rest @ ..] => (usize::from(*length), rest),
        [_tag, 0x82, high, low, rest @ ..] => (usize::from(u16::from_be_bytes([*high, *low])), rest),
        _ => return None,
    };
    let (contents, later) = rest.split_at_checked(length)?;
    if index == 0 { Some(contents) } else { element(later, index - 1) }
}
