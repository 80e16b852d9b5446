use std::collections::BTreeMap;
use std::time::SystemTime;

use serde::Serialize;
use serde::de::DeserializeOwned;

#[cfg(doc)]
use crate::client::Client;
use crate::context::{Context, decode_stored_value};
use crate::error::Error;
use crate::messages::*;
use crate::time;
use crate::value::Value;

/// An asset, by its name or its exact URI.
#[derive(Debug, Clone, Copy)]
pub enum AssetRef<'a> {
    /// By name.
    Name(&'a str),
    /// By URI, as Airflow normalizes it.
    Uri(&'a str),
}

impl<'a> AssetRef<'a> {
    /// Returns the name or URI.
    pub(crate) fn text(&self) -> &'a str {
        match self {
            AssetRef::Name(text) | AssetRef::Uri(text) => text,
        }
    }
}

/// An asset event for [`Context::emit_event`].
#[derive(Debug, Clone)]
pub struct Emission<'a> {
    asset: AssetRef<'a>,
    extra: Result<Value, Error>,
    partition_key: Option<&'a str>,
    alias: Option<&'a str>,
}

impl<'a> Emission<'a> {
    /// Creates an event for an asset.
    pub fn of(asset: AssetRef<'a>) -> Self {
        Emission { asset, extra: Ok(Value::Nil), partition_key: None, alias: None }
    }

    /// Sets the event's extra from a map or struct.
    pub fn extra(mut self, extra: &impl Serialize) -> Self {
        self.extra = Value::from_json(extra);
        self
    }

    /// Sets the event's partition key.
    ///
    /// Airflow 3.3 ignores it for events that are emitted through an alias, and uses the run's partition.
    pub fn partition_key(mut self, key: &'a str) -> Self {
        self.partition_key = Some(key);
        self
    }

    /// Emits the event through an asset alias that the task declares as an outlet.
    pub fn alias(mut self, alias: &'a str) -> Self {
        self.alias = Some(alias);
        self
    }
}

/// A query for the events of an asset or alias. Run it with [`get`](AssetEvents::get).
#[derive(Clone)]
pub struct AssetEvents<'a> {
    context: &'a Context,
    source: Source<'a>,
    after: Option<String>,
    before: Option<String>,
    limit: Option<i64>,
    ascending: bool,
}

#[derive(Clone, Copy)]
enum Source<'a> {
    Asset(AssetRef<'a>),
    Alias(&'a str),
}

impl AssetEvents<'_> {
    /// Selects events at or after a time.
    pub fn after(mut self, moment: SystemTime) -> Self {
        self.after = Some(time::format_system_time(moment));
        self
    }

    /// Selects events at or before a time.
    pub fn before(mut self, moment: SystemTime) -> Self {
        self.before = Some(time::format_system_time(moment));
        self
    }

    /// Limits the number of events.
    pub fn limit(mut self, limit: i64) -> Self {
        self.limit = Some(limit);
        self
    }

    /// Sorts the newest event first.
    pub fn newest_first(mut self) -> Self {
        self.ascending = false;
        self
    }

    /// Returns the events.
    ///
    /// # Errors
    /// See [`Client::request`].
    pub fn get(self) -> Result<Vec<AssetEventResponse>, Error> {
        let AssetEvents { context, source, after, before, limit, ascending } = self;
        let client = context.client();
        let ascending = Some(ascending);
        let reply: AssetEventsResult = match source {
            Source::Alias(alias) => {
                let alias_name = alias.into();
                client.ask(&GetAssetEventByAssetAlias {
                    alias_name,
                    after,
                    before,
                    limit,
                    ascending,
                    ..Default::default()
                })
            }
            Source::Asset(asset) => {
                let (name, uri) = match asset {
                    AssetRef::Name(name) => (Some(name.into()), None),
                    AssetRef::Uri(uri) => (None, Some(uri.into())),
                };
                client.ask(&GetAssetEventByAsset {
                    name,
                    uri,
                    after,
                    before,
                    limit,
                    ascending,
                    ..Default::default()
                })
            }
        }?;
        Ok(reply.asset_events)
    }
}

impl Context {
    /// Returns the state store of an asset, which the task must declare as an inlet or outlet.
    pub fn asset_state<'a>(&'a self, asset: AssetRef<'a>) -> AssetStore<'a> {
        AssetStore(self, asset)
    }

    /// Looks up an asset.
    ///
    /// # Errors
    /// Use [`Error::is_not_found`] to detect an unknown asset.
    pub fn asset(&self, asset: AssetRef<'_>) -> Result<AssetResult, Error> {
        match asset {
            AssetRef::Name(name) => {
                self.client().ask(&GetAssetByName { name: name.into(), ..Default::default() })
            }
            AssetRef::Uri(uri) => self.client().ask(&GetAssetByUri { uri: uri.into(), ..Default::default() }),
        }
    }

    /// Records an asset event, which Airflow creates when the task succeeds.
    ///
    /// The asset is looked up first, because Airflow silently drops events of unknown assets.
    ///
    /// # Errors
    /// Use [`Error::is_not_found`] to detect an unknown asset.
    pub fn emit(&self, asset: AssetRef<'_>, extra: &impl Serialize) -> Result<(), Error> {
        self.emit_event(Emission::of(asset).extra(extra))
    }

    /// Records an asset event with a partition key or through an alias.
    ///
    /// # Errors
    /// Returns [`Error::NotJson`] if the extra is not JSON-compatible. See also [`emit`](Context::emit).
    pub fn emit_event(&self, emission: Emission<'_>) -> Result<(), Error> {
        let extra = match emission.extra? {
            Value::Nil => Value::Map(Vec::new()),
            extra => extra,
        };
        let asset = self.asset(emission.asset)?;
        let key = [("name", Value::from(asset.name.as_str())), ("uri", asset.uri.as_str().into())];
        let mut event = BTreeMap::from([("dest_asset_key".into(), key.into()), ("extra".into(), extra)]);
        if let Some(partition) = emission.partition_key {
            event.insert("partition_key".to_owned(), partition.into());
        }
        let profile = match emission.alias {
            Some(alias) => {
                event.insert("source_alias_name".into(), alias.into());
                event.insert("dest_asset_extra".into(), Value::Map(Vec::new()));
                AssetProfile {
                    name: Some(alias.into()),
                    uri: None,
                    type_: "AssetAlias".into(),
                    ..Default::default()
                }
            }
            None => AssetProfile {
                name: Some(asset.name),
                uri: Some(asset.uri),
                type_: "Asset".into(),
                ..Default::default()
            },
        };
        let mut emitted = self.emitted();
        if !emitted.outlets.contains(&profile) {
            emitted.outlets.push(profile);
        }
        emitted.events.push(event);
        Ok(())
    }

    /// Starts a query for the events of an asset, oldest first.
    pub fn asset_events<'a>(&'a self, asset: AssetRef<'a>) -> AssetEvents<'a> {
        self.query_events(Source::Asset(asset))
    }

    /// Starts a query for the events that were emitted through an alias, oldest first.
    pub fn alias_events<'a>(&'a self, alias: &'a str) -> AssetEvents<'a> {
        self.query_events(Source::Alias(alias))
    }

    fn query_events<'a>(&'a self, source: Source<'a>) -> AssetEvents<'a> {
        AssetEvents { context: self, source, after: None, before: None, limit: None, ascending: true }
    }
}

/// Values that belong to an asset.
pub struct AssetStore<'a>(&'a Context, AssetRef<'a>);

impl AssetStore<'_> {
    /// Returns a value, or `None` if it does not exist.
    ///
    /// # Errors
    /// Returns [`Error::Mismatch`] if the value has another type. See also [`Client::request`].
    pub fn get<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>, Error> {
        let reply = match self.1 {
            AssetRef::Name(name) => self.0.client().fetch(&GetAssetStateStoreByName::new(name, key)),
            AssetRef::Uri(uri) => self.0.client().fetch(&GetAssetStateStoreByUri::new(uri, key)),
        };
        decode_stored_value(key, reply)
    }

    /// Stores a value.
    ///
    /// # Errors
    /// Returns [`Error::NotJson`] if the value is not JSON-compatible. See also [`Client::request`].
    pub fn set(&self, key: &str, value: &impl Serialize) -> Result<(), Error> {
        let client = self.0.client();
        let value = crate::ser::to_bytes(value)?;
        match self.1 {
            AssetRef::Name(name) => {
                client.store(&SetAssetStateStoreByName::new(name, key, Value::Nil), &value)
            }
            AssetRef::Uri(uri) => client.store(&SetAssetStateStoreByUri::new(uri, key, Value::Nil), &value),
        }
    }

    /// Deletes a value.
    ///
    /// # Errors
    /// See [`Client::request`].
    pub fn delete(&self, key: &str) -> Result<(), Error> {
        let client = self.0.client();
        let key = key.to_owned();
        match self.1 {
            AssetRef::Name(name) => {
                client.request(&DeleteAssetStateStoreByName { name: name.into(), key, ..Default::default() })
            }
            AssetRef::Uri(uri) => {
                client.request(&DeleteAssetStateStoreByUri { uri: uri.into(), key, ..Default::default() })
            }
        }
        .map(drop)
    }

    /// Deletes all values.
    ///
    /// # Errors
    /// See [`Client::request`].
    pub fn clear(&self) -> Result<(), Error> {
        let client = self.0.client();
        match self.1 {
            AssetRef::Name(name) => {
                client.request(&ClearAssetStateStoreByName { name: name.into(), ..Default::default() })
            }
            AssetRef::Uri(uri) => {
                client.request(&ClearAssetStateStoreByUri { uri: uri.into(), ..Default::default() })
            }
        }
        .map(drop)
    }
}
