//! Finds the mistakes in a configuration before a start. One mistake hides no other.

use auth::Keyring;

use super::access::Access;
use super::issuer::Issuer;
use super::{holds, named_certificate};
use crate::config::{AccessError, Settings};
use crate::engine::{self, Checked};
use crate::{event_log, log};

/// Fails with the mistakes that can be found before anything is opened.
pub(super) fn check_basics(
    settings: &Settings,
    access: Result<Access, AccessError>,
) -> anyhow::Result<Access> {
    let mut results = vec![
        settings.check_data_dir().map_err(anyhow::Error::from),
        settings.check_webhooks(None).map_err(anyhow::Error::from),
        settings
            .pusher_apps()
            .map(drop)
            .map_err(anyhow::Error::from),
    ];
    let access = access.map_err(|error| results.push(Err(settings.locate(error))));
    engine::check_all(results)?;
    Ok(access.expect("its error is among the results"))
}

/// Reads what else a start reads, and makes nothing.
pub(super) fn check_start(
    settings: &Settings,
    access: anyhow::Result<Access>,
) -> anyhow::Result<()> {
    let files = check_files(settings, access.as_ref().unwrap_or(&Access::Dev));
    let declarations = engine::block_on(async {
        match Checked::open(settings).await? {
            Some(checked) => {
                settings.check_webhooks(Some(&checked.schema))?;
                checked.diagnose().await
            }
            None => Ok(()),
        }
    });
    let located =
        [files, declarations].map(|result| result.map_err(|error| settings.locate(error)));
    engine::check_all([access.map(drop)].into_iter().chain(located))
}

pub(super) fn check_files(settings: &Settings, access: &Access) -> anyhow::Result<()> {
    let mut results = vec![
        check_settings(settings),
        event_log::check_layout(settings),
        named_certificate(settings).map(drop),
    ];
    if let Access::Tokens(files) = access {
        let keyring = Keyring {
            tokens: files.tokens.clone(),
            closed: files.closed.clone(),
        };
        results.push(keyring.list().map(drop).map_err(anyhow::Error::from));
    }
    engine::check_all(results)
}

/// Checks the settings that only a start uses, and the keys that they name. Changes nothing.
pub(crate) fn check_settings(settings: &Settings) -> anyhow::Result<()> {
    engine::check_all([
        log::filter(&settings.log)
            .map(drop)
            .map_err(anyhow::Error::from),
        settings.check_webhooks(None).map_err(anyhow::Error::from),
        settings
            .pusher_apps()
            .map(drop)
            .map_err(anyhow::Error::from),
        holds::read_grip_key(settings).map(drop),
        Issuer::open(&settings.jwt).map(drop),
    ])
}
