/// Returns the partition that a broker chooses for a key. A partition count of 0 is treated as 1.
pub fn partition_of(key: &[u8], partitions: u32) -> u32 {
    (fnv1a(key) % u64::from(partitions.max(1))) as u32
}

/// FNV-1a, 64 bits.
pub fn fnv1a(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}

#[cfg(test)]
mod tests {
    #[test]
    fn fnv1a_matches_the_published_vectors() {
        assert_eq!([&b""[..], b"a"].map(super::fnv1a), [0xcbf2_9ce4_8422_2325, 0xaf63_dc4c_8601_ec8c]);
    }

    /// The real-broker tests check that a broker partitions keys in the same way.
    #[test]
    fn keys_have_their_partitions() {
        assert_eq!(["a", "b", "key-1", "ключ"].map(|key| super::partition_of(key.as_bytes(), 6)), [4, 1, 4, 3]);
    }
}
