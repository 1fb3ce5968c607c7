//! Encodes a writer's requests in either wire version.

use bytes::Bytes;
use cursus_wire::binary::{self, CommandId, frame::Envelope, record::RecordVersion};
use cursus_wire::compression::Compression;
use cursus_wire::{Command, Record, Reply, Request, Topic, WireVersion, batch, frame, reply::Published};

use crate::state::topics::to_entry;

pub(super) trait Encode {
    type Reply: Reply;

    fn encode(&self, version: WireVersion, request_id: u64) -> Result<Bytes, String>;
}

impl<R: Request> Encode for R {
    type Reply = R::Reply;

    fn encode(&self, version: WireVersion, request_id: u64) -> Result<Bytes, String> {
        let command: Command = self.clone().into();
        match version {
            WireVersion::V1 => frame::encode_text(&command.text()).map_err(|error| error.to_string()),
            WireVersion::V2 => {
                binary::request::encode(&command, request_id, Compression::None).map_err(|error| error.to_string())
            }
        }
    }
}

/// A request that publishes one record as a binary batch. Unlike the PUBLISH command, it can carry arbitrary bytes.
pub(super) struct PublishRecord<'a> {
    pub(super) topic: Topic,
    pub(super) partition: u32,
    pub(super) record: Record<'a>,
    pub(super) acks: &'static str,
}

impl Encode for PublishRecord<'_> {
    type Reply = Published;

    fn encode(&self, version: WireVersion, request_id: u64) -> Result<Bytes, String> {
        let Self { partition, acks, .. } = *self;
        let topic = self.topic.as_str();
        if !batch::fits(&self.record) || i32::try_from(partition).is_err() {
            return Err(
                "the limits are 65,535 bytes for the key, 16 MiB for the value and 2**31 - 1 for the partition".into(),
            );
        }
        match version {
            WireVersion::V1 => frame::encode(&batch::encode(topic, partition, acks, false, &[self.record]))
                .map_err(|error| error.to_string()),
            WireVersion::V2 => {
                let body =
                    binary::batch::encode(RecordVersion::V2, topic, partition, acks, false, &[to_entry(&self.record)]);
                Envelope::request(CommandId::PUBLISH, request_id, Compression::None)
                    .encode(&body)
                    .map_err(|error| error.to_string())
            }
        }
    }
}
