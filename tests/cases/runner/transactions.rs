//! Steps that write transactions or send raw commands.

use std::sync::Arc;

use cursus_embedded::control_port::Session;
use cursus_embedded::{TransactionalWriter, WriterError};
use serde_json::{Map, Value};
use tokio::time::timeout;

use crate::cluster::{records, value};
use crate::format::{Send, Step, Transact};
use crate::world::{World, within};

impl World {
    /// Runs a step of this module. Returns `None` for any other step.
    pub(crate) async fn transaction_step(self: &Arc<Self>, step: &Step) -> Option<Result<(), String>> {
        let text = |error: cursus_embedded::ControlError| error.to_string();
        Some(match step {
            Step::AppendMarker(step) => self.cluster.append_marker(&step.topic, step.partition).map(drop).map_err(text),
            Step::AppendAborted(step) => {
                let first = self.cluster.end_offsets(&step.topic).get(&step.partition).copied().unwrap_or(0);
                let hidden = records(&step.topic, step.partition, first..first + step.count, 0);
                self.cluster.append_aborted(&step.topic, step.partition, hidden).map(drop).map_err(text)
            }
            Step::Transact(step) => self.transact(step).await,
            Step::Send(step) => match timeout(within(None), self.send(step)).await {
                Ok(outcome) => outcome,
                Err(_) => Err("timed out waiting for a reply".to_owned()),
            },
            _ => return None,
        })
    }

    async fn transact(&self, step: &Transact) -> Result<(), String> {
        let known = self.writers.lock().remove(&step.id);
        let mut writer = match known {
            Some(writer) => writer,
            None => TransactionalWriter::new(self.cluster.brokers(), &step.id)
                .map_err(|error| error.to_string())?
                .with_timeout(within(None)),
        };
        let outcome = self.transaction(&mut writer, step).await;
        self.writers.lock().insert(step.id.clone(), writer);
        outcome
    }

    async fn transaction(&self, writer: &mut TransactionalWriter, step: &Transact) -> Result<(), String> {
        let text = |error: WriterError| error.to_string();
        writer.begin().await.map_err(text)?;
        let ends = self.cluster.end_offsets(&step.topic);
        for (partition, count) in &step.records {
            let first = ends.get(partition).copied().unwrap_or(0);
            for offset in first..first + count {
                let value = value(&step.topic, *partition, offset, 0);
                let value = String::from_utf8_lossy(&value);
                writer.publish(&step.topic, &offset.to_string(), &value, Some(*partition)).await.map_err(text)?;
            }
        }
        if step.abort {
            return writer.abort().await.map_err(text);
        }
        match (self.committed_with(writer, step).await?, &step.refused) {
            (Ok(()), None) => Ok(()),
            (Ok(()), Some(_)) => Err("the transaction committed but should have failed".to_owned()),
            (Err(error), None) => Err(error.to_string()),
            (Err(error), Some(words)) => {
                let message = error.to_string();
                if let Some(word) = words.iter().find(|word| !message.contains(*word)) {
                    return Err(format!("the error lacks {word:?}: {message}"));
                }
                writer.abort().await.map_err(text)
            }
        }
    }

    /// Stages the batch's offsets, if a batch is given, and commits the transaction.
    async fn committed_with(
        &self,
        writer: &mut TransactionalWriter,
        step: &Transact,
    ) -> Result<Result<(), WriterError>, String> {
        if let Some(name) = &step.offsets_of {
            let batch = self.saved(name)?;
            let metadata = batch.group_metadata().map_err(|error| error.to_string())?;
            let metadata = metadata.ok_or("the batch has no group metadata")?;
            let offsets = batch.next_offsets().into_iter().map(|(partition, next)| (partition.partition, next));
            if let Err(refusal) = writer.send_offsets(metadata, offsets).await {
                return Ok(Err(refusal));
            }
        }
        Ok(writer.commit().await)
    }

    /// Sends a command over a connection of its own.
    async fn send(&self, step: &Send) -> Result<(), String> {
        let text = self.with_remembered(&step.text);
        let arguments =
            Map::from_iter([("broker".to_owned(), step.broker.into()), ("text".to_owned(), text.clone().into())]);
        let reply =
            Session::new(self.cluster.clone()).call("send", arguments).await.map_err(|error| error.to_string())?;
        let reply = reply.as_str().unwrap_or_default();
        if reply.contains(&step.says) { Ok(()) } else { Err(format!("the reply to {text:?} is {reply:?}")) }
    }

    /// Replaces each `$name` with the value remembered under that name.
    fn with_remembered(&self, text: &str) -> String {
        let mut text = self.filled_in(text);
        // Iterate in reverse, so that `$ab` is replaced before its prefix `$a`.
        for (name, found) in self.remembered.lock().iter().rev() {
            let shown = found.as_str().map_or_else(|| Value::to_string(found), str::to_owned);
            text = text.replace(&format!("${name}"), &shown);
        }
        text
    }
}
