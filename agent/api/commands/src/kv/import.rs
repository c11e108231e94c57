//! Writes the keys of `kv import` in their order. Small ones go in transactions, which cost one sync for many keys.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;
use shared_client::Client;
use shared_go::base64::decode;

use super::super::{Call, Output};
use super::write::{check_key, put_request};

/// Consul before 1.15 takes no more operations in a transaction.
const BATCH_KEYS_MAX: usize = 64;
/// The largest key with its value that joins a transaction. A full one then stays below the default limit of 512 KiB.
const SMALL_BYTES_MAX: usize = 4 << 10;

struct Key {
    name: String,
    flags: u64,
    value: Vec<u8>,
}

impl Key {
    /// A name with an empty or a dot segment is written alone, since only the path of a request refuses or cleans it.
    fn joins_batch(&self) -> bool {
        let mut segments = self.name.strip_suffix('/').unwrap_or(&self.name).split('/');
        self.name.len() + self.value.len() <= SMALL_BYTES_MAX && !segments.any(|it| matches!(it, "" | "." | ".."))
    }
}

pub(super) struct Import<'a> {
    call: &'a Call,
    client: &'a Client,
    batch: Vec<Key>,
    /// False once a transaction has failed although each of its keys could be written.
    uses_transactions: bool,
    /// A line for each key that has been written.
    pub(super) printed: Vec<u8>,
}

impl<'a> Import<'a> {
    pub(super) fn new(call: &'a Call, client: &'a Client) -> Self {
        Self { call, client, batch: Vec::new(), uses_transactions: true, printed: Vec::new() }
    }

    /// Writes a key now, or with the next [`Self::flush`]. `value` is in base64.
    pub(super) async fn add(&mut self, name: String, flags: u64, value: &str) -> Result<(), Output> {
        let key = match decode(value.as_bytes()) {
            Ok(value) => Key { name, flags, value },
            Err(error) => {
                self.flush().await?;
                return Err(Output::failure(format!("Error base 64 decoding value for key {name}: {error}")));
            }
        };
        if !(self.uses_transactions && key.joins_batch()) {
            self.flush().await?;
            return self.write_alone(key).await;
        }
        self.batch.push(key);
        if self.batch.len() == BATCH_KEYS_MAX { self.flush().await } else { Ok(()) }
    }

    /// If the transaction fails, its keys are written one by one, so that the import stops at the key that is refused.
    pub(super) async fn flush(&mut self) -> Result<(), Output> {
        let batch = std::mem::take(&mut self.batch);
        if batch.len() > 1 {
            self.uses_transactions = self.write_together(&batch).await;
            if self.uses_transactions {
                batch.iter().for_each(|key| self.print(&key.name));
                return Ok(());
            }
        }
        for key in batch {
            self.write_alone(key).await?;
        }
        Ok(())
    }

    async fn write_together(&self, batch: &[Key]) -> bool {
        let set = |Key { name, flags, value }: &Key| {
            let value = (!value.is_empty()).then(|| STANDARD.encode(value));
            json!({"KV": {"Verb": "set", "Key": name, "Flags": flags, "Value": value}})
        };
        let operations: Vec<_> = batch.iter().map(set).collect();
        let request = self.call.scoped_to_datacenter(self.client.put("/v1/txn")).json_body(&operations);
        async { request.send().await?.bytes().await }.await.is_ok()
    }

    async fn write_alone(&mut self, Key { name, flags, value }: Key) -> Result<(), Output> {
        let failure = |error: &dyn std::fmt::Display| {
            Output::failure(format!("Error! Failed writing data for key {name}: {error}"))
        };
        check_key(&name).map_err(|error| failure(&error))?;
        put_request(self.call, self.client, &name, flags).body(value).send().await.map_err(|error| failure(&error))?;
        self.print(&name);
        Ok(())
    }

    fn print(&mut self, name: &str) {
        self.printed.extend(format!("Imported: {name}\n").into_bytes());
    }
}
