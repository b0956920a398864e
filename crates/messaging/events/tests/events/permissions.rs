//! A request is authorised only if everything that it can match is.

use std::sync::Arc;

use auth::policy::Expression;
use auth::{Authority, Caller, Claims, Files};
use events::{Action, Policies};
use serde_json::json;
use source::{Access, Code, Principal};

/// Grants with the token `secret`, which can read and publish at `pattern`.
fn access(pattern: &str) -> Access {
    let dir = tempfile::tempdir().unwrap();
    let (tokens, hash) = (
        dir.path().join("tokens.toml"),
        wire::ContentHash::of(b"secret"),
    );
    let text = format!(
        "[tokens.app]\nhash = '{hash}'\npaths = ['{pattern}']\noperations = ['read', 'publish']"
    );
    std::fs::write(&tokens, text).unwrap();
    let files = Files {
        tokens,
        tokens_required: true,
        closed: dir.path().join("closed.toml"),
    };
    Access {
        grants: Authority::open(files).unwrap().current(),
        now: jiff::Timestamp::now(),
    }
}

#[test]
fn a_token_must_cover_the_whole_scope() {
    let token = Principal {
        caller: Caller::with_token("secret"),
        token: Some("secret".into()),
        ..Principal::anonymous()
    };
    for (pattern, allowed, denied) in [
        ("/.events/acme/**", "acme", "acme,other"),
        ("/.events/acme/orders/*", "acme/orders", "acme"),
        ("/.events/*/orders/**", "*/orders", "*"),
        ("/.events/a*/**", "acme,able", "*"),
        ("/.events/[^x]*/**", "acme", "*"),
        ("/.events/**/7", "*/*/7", "*/*/7,8"),
        ("/.events/acme/orders/7", "acme/orders/7", "acme/orders"),
    ] {
        let (policies, access) = (Policies::default(), access(pattern));
        let check = |scope: &str, who| {
            policies
                .check_scope(&scope.parse().unwrap(), who, &access)
                .map_err(|it| it.code)
        };
        assert_eq!(
            [check(allowed, &token), check(denied, &token)],
            [Ok(()), Err(Code::NotPermitted)],
            "{pattern}"
        );
        assert_eq!(
            check(allowed, &Principal::anonymous()),
            Err(Code::Unauthorized)
        );
    }
    for (pattern, expected) in [
        ("/.events/**", [true, true, false, false]),
        ("/.events-trim/a/**", [false, false, true, false]),
        ("/.events-delete/a/**", [false, false, false, true]),
        ("/.events*/a/**", [true; 4]),
        ("/notes/**", [false; 4]),
        ("/**", [false; 4]),
        ("/*/*/*/*", [false; 4]),
    ] {
        let check = |action| {
            Policies::default()
                .check(action, [Some("a"); 3], &token, &access(pattern))
                .is_ok()
        };
        assert_eq!(Action::ALL.map(check), expected, "{pattern}");
    }
}

#[test]
fn a_policy_must_hold_for_every_value_of_a_wildcard() {
    let claims = json!({ "org": "acme", "team": 7 })
        .as_object()
        .unwrap()
        .clone();
    let user = Principal {
        claims: Arc::new(Claims::new(claims, None)),
        token: Some("jwt".into()),
        ..Principal::anonymous()
    };
    for (policy, allowed, denied) in [
        ("claims.org == params.org", "acme", "*"),
        ("params.type != 'secrets'", "*/orders", "acme"),
        ("not (params.id == '1')", "*/*/2", "*"),
        (
            "claims.missing == params.id or params.org == 'open'",
            "open",
            "acme",
        ),
        ("claims.team == params.org_number", "7", "@7"),
        (
            "claims.missing == params.org_number or params.type == 'open'",
            "*/open",
            "acme",
        ),
    ] {
        let (mut policies, access) = (Policies::default(), access("/**"));
        policies.set(Action::Read, Expression::parse(policy).unwrap());
        let check = |scope: &str| {
            policies
                .check_scope(&scope.parse().unwrap(), &user, &access)
                .is_ok()
        };
        assert_eq!([check(allowed), check(denied)], [true, false], "{policy}");
        assert!(
            policies
                .check(Action::Append, [Some("acme"); 3], &user, &access)
                .is_err()
        );
    }
}
