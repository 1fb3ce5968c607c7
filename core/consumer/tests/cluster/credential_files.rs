//! Certificates, keys and tokens as editors and shells save them.

use std::fs;

use cursus_consumer::Settings;
use cursus_embedded::{Certificate, Clients};

use crate::common::*;

#[tokio::test]
async fn byte_order_marks_line_ends_and_indentation_lose_no_certificate() {
    let (cluster, folder) = (cluster_with(1, 1, 0).await, tempfile::tempdir().unwrap());
    cluster.use_tls(folder.path(), Certificate::Valid, Clients::Known).unwrap();
    cluster.set_user("alice", "hunter2", ["*"]).unwrap();
    let [ca, certificate, key] =
        ["ca.pem", "client.pem", "client.key"].map(|name| fs::read_to_string(folder.path().join(name)).unwrap());
    let variants: [fn(&str) -> String; 4] = [
        |text| format!("\u{feff}{}", text.replace('\n', "\r\n")),
        |text| format!("\u{feff}{}", text.trim_end()),
        |text| format!("  {}", text.replace('\n', " \n  ")),
        |text| text.replace('\n', "\r"),
    ];
    for save in variants {
        for bundle in [save(&ca) + &save(&certificate), save(&certificate) + &save(&ca)] {
            let mut given = vec![("tls", true.into()), ("principal", "alice".into())];
            for (name, text) in [
                ("tls_ca_file", bundle),
                ("tls_cert_file", save(&certificate)),
                ("tls_key_file", save(&key)),
                ("auth_token_file", save("hunter2\n")),
            ] {
                fs::write(folder.path().join(name), text).unwrap();
                given.push((name, format!("{}\n", folder.path().join(name).display()).into()));
            }
            let consumer = consumer_with(&cluster, &given);
            started(&consumer).await;
            closed(&consumer).await;
        }
    }
    cluster.stop().await;
}

#[tokio::test]
async fn files_in_utf16_are_read() {
    let (cluster, folder) = (cluster_with(1, 1, 0).await, tempfile::tempdir().unwrap());
    cluster.use_tls(folder.path(), Certificate::Valid, Clients::Known).unwrap();
    cluster.set_user("alice", "hunter2", ["*"]).unwrap();
    fs::write(folder.path().join("token"), "hunter2\r\n").unwrap();
    let mut given = vec![("tls", true.into()), ("principal", "alice".into())];
    for (name, file) in [
        ("tls_ca_file", "ca.pem"),
        ("tls_cert_file", "client.pem"),
        ("tls_key_file", "client.key"),
        ("auth_token_file", "token"),
    ] {
        let path = folder.path().join(file);
        let text = format!("\u{feff}{}", fs::read_to_string(&path).unwrap());
        fs::write(&path, Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes))).unwrap();
        given.push((name, path.to_str().into()));
    }
    let consumer = consumer_with(&cluster, &given);
    started(&consumer).await;
    closed(&consumer).await;
    cluster.stop().await;
}

// Throwaway keys from `openssl genpkey`.
const RSA_1024: &str = "\
    MIICeAIBADANBgkqhkiG9w0BAQEFAASCAmIwggJeAgEAAoGBAOVApQgnfX9KYc1q5RUBEHsB3y1TZk1Vzk02bZIN+2Qg02n0El98l+6Of52h\
    oNKrKiBfNGpeU++bhddSqTAXGPrMsYzx0yuI/38GKHIq2QH5s555VJdAVC4P1fCZd13Ju48HoHtFIXCpZG12iTbNvcAK/Ks6snBHUkYkmJUW\
    JE//AgMBAAECgYBKHQr9Rt8Afsh9gzhKAQ0V5zYCTjr9d2b5eUYU+KYz6ZTPZRNngT0Q50qEaFM4qBM3Ye/tD0+tX6b2RIfjvyPYnB7SET69\
    mu+noFkKSkw4Mn9PmY6pitPvKhoeN900C9kb+Zz+Q27geeaBdhvdw/xLgsHcZLh8nKDkauBTeIn3YQJBAPLAstyI4ul/Jl5MTDavWuEW9lsE\
    Wl8WqrD04iL8LqVPK8dpad8PzMqXjppRouVXk2Z31+/fzisRosMwIB9drfECQQDxw1hx9MNK2HXAUdoa/a1YrmrZA9MQaw27M3U3QiqGp8Pe\
    cNmL5hICKsY6Vrqcbu2wsaOR6GcPV4XK1ZK84azvAkEA2IkRQu0L05JqzDSsyx7SJvRPnlKctjNG4QAfc2uVxDmB6KfcG3BBkfls57SoZIEg\
    54dBZCQ0CHD7ybZ1AOWUUQJBAMZtzQQLHtcpfswQ4nDQ0Rw+W9guuWd6VlTV0Vk/Z2QKAktqWEPo29MHhJeRY6zNpy0lP9mb5CrFbTyjusJo\
    f+UCQQC896Rtt7iZf3o9lA6qEu61RgWKwhdht8zrrZAa8WX9yZ2nFoQnyV0QnXnt0iKzKkCcmOLklRBEMgsaQiRO+qZn";
const SECP256K1_SEC1: &str = "\
    MHQCAQEEID1Vv/tr10gcIGQ6fJgm5zI4OTfmWxdI6jvH8+B8V12AoAcGBSuBBAAKoUQDQgAEptbHD8Z9B2GXBRlYHJrMZ18MkTl0913MENhW\
    HdUaHtWjPbYEDiRI4gvmdbnwOXzPUKkGewDfqp1HZTRCViyRgA==";
const P256: &str = "\
    MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQgHfzRJoRPLQaKvfcEECnCPCyESUjVihec2ycXPTYDe+2hRANCAAQdCmOK3x2e\
    wHRGl/4v/Znm/co22usQ2NqoWIy9UUotkHbOjYRk/gQNT+FyEaXb8TaOv7Qj9VgYDXU0KvJVQp/n";

#[tokio::test]
async fn an_unsupported_key_is_told_from_a_wrong_one() {
    let (cluster, folder) = (cluster_with(1, 1, 0).await, tempfile::tempdir().unwrap());
    cluster.use_tls(folder.path(), Certificate::Valid, Clients::Known).unwrap();
    let [ca, certificate, key] = ["ca.pem", "client.pem", "client.key"].map(|name| folder.path().join(name));
    for (label, base64, expected) in [
        ("PRIVATE KEY", RSA_1024, "or of an unsupported type: use RSA with 2048"),
        ("EC PRIVATE KEY", SECP256K1_SEC1, "or of an unsupported type"),
        ("PRIVATE KEY", &RSA_1024[..64], "its key is damaged"),
        ("PRIVATE KEY", P256, "it isn't the key of tls_cert_file"),
    ] {
        fs::write(&key, format!("-----BEGIN {label}-----\n{base64}\n-----END {label}-----\n")).unwrap();
        let settings = Settings::builder().brokers("localhost:1").topic("t").tls(true).tls_ca_file(ca.to_str());
        let error = settings.tls_cert_file(certificate.to_str()).tls_key_file(key.to_str()).build().unwrap_err();
        assert!(error.message().contains(expected), "{error}");
    }
    cluster.stop().await;
}
