//! Who may do what at start: by tokens, or everyone in dev mode.
//!
//! Dev mode must be requested, and is refused if another machine can connect.

use auth::Files;

use crate::config::{AccessError, Settings};

/// Where rights come from.
#[derive(Clone, Debug)]
pub(super) enum Access {
    /// Everyone may do everything.
    Dev,
    /// The tokens file says.
    Tokens(Files),
}

impl Access {
    /// Decides by the settings and by which files are there.
    pub(super) fn decide(settings: &Settings) -> Result<Self, AccessError> {
        let tokens = settings.tokens_path();
        let tokens_required = settings.tokens.is_some();
        if tokens_required && !tokens.exists() {
            return Err(AccessError::TokensMissing(tokens));
        }
        if let Some(path) = settings.protected.as_ref().filter(|path| !path.exists()) {
            return Err(AccessError::ProtectedMissing(path.clone()));
        }
        let exposed = [Some(settings.mark), settings.http]
            .into_iter()
            .flatten()
            .find(|address| !address.ip().is_loopback());
        let files = Files {
            tokens: tokens.clone(),
            tokens_required,
            closed: settings.closed_path(),
        };
        match settings.dev {
            Some(true) if let Some(address) = exposed => Err(AccessError::DevExposed(address)),
            Some(true) if tokens_required => Err(AccessError::DevWithTokens(tokens)),
            Some(true) => Ok(Self::Dev),
            Some(false) | None => Ok(Self::Tokens(files)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    struct Place {
        dir: tempfile::TempDir,
        settings: Settings,
    }

    fn place() -> Place {
        let dir = tempfile::tempdir().unwrap();
        let settings = Settings {
            data: dir.path().to_owned(),
            ..Settings::default()
        };
        fs::create_dir(settings.private_dir()).unwrap();
        Place { dir, settings }
    }

    fn is_dev(settings: &Settings) -> bool {
        matches!(Access::decide(settings), Ok(Access::Dev))
    }

    const ELSEWHERE: ([u8; 4], u16) = ([192, 0, 2, 1], 6309);

    #[test]
    fn a_server_without_any_configuration_is_not_in_dev_mode() {
        assert!(!is_dev(&place().settings));
    }

    #[test]
    fn dev_is_refused_where_others_can_connect_or_tokens_are_named() {
        let mut place = place();
        place.settings.dev = Some(true);
        assert!(is_dev(&place.settings));
        place.settings.mark = ELSEWHERE.into();
        let refused = Access::decide(&place.settings).unwrap_err();
        assert_eq!(refused, AccessError::DevExposed(ELSEWHERE.into()));
        place.settings.mark = Settings::default().mark;
        let tokens = place.dir.path().join("named.toml");
        place.settings.tokens = Some(tokens.clone());
        let refused = Access::decide(&place.settings).unwrap_err();
        assert_eq!(refused, AccessError::TokensMissing(tokens.clone()));
        fs::write(&tokens, "[tokens]\n").unwrap();
        let refused = Access::decide(&place.settings).unwrap_err();
        assert_eq!(refused, AccessError::DevWithTokens(tokens));
    }

    #[test]
    fn a_named_tokens_file_that_is_missing_refuses_the_start() {
        let mut place = place();
        let tokens = place.dir.path().join("named.toml");
        place.settings.tokens = Some(tokens.clone());
        let refused = Access::decide(&place.settings).unwrap_err();
        assert_eq!(refused, AccessError::TokensMissing(tokens));
    }
}
