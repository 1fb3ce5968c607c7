/// Identifies a group member in one generation. A transaction needs it to commit offsets for that member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupMetadata {
    /// The group.
    pub group: String,
    /// The topic that the group reads. Empty in the metadata of a batch of several topics.
    pub topic: String,
    /// The member id that the broker issued.
    pub member: String,
    /// The group's generation.
    pub generation: u64,
    /// In a cooperative group, the tokens that prove which partitions the member owns: a JSON array in unpadded
    /// base64url, with one token for each.
    pub ownership: Option<String>,
}
