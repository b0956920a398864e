//! Sends the notifications of a set of subscriptions, for as long as a stream may last.

use std::time::Instant;

use fanout::Lifetime;
use rmcp::model::{
    GetMeta, ResourceListChangedNotification, ResourceUpdatedNotification,
    ResourceUpdatedNotificationParam, ServerNotification, ToolListChangedNotification,
};
use tidings_http::login;
use tokio::time::sleep_until;

use crate::api::Api;
use crate::metrics::Counted;
use crate::subscriptions::{Cause, Subscriptions, Topic};

/// Returns when `send` returns false, the token is no longer valid, the stream has reached its
/// maximum age, or it is the stream's turn in a drain.
///
/// Notifications that were being sent are then lost, so a later stream must announce every topic.
pub(crate) async fn deliver<F: Future<Output = bool>>(
    api: &Api,
    subscriptions: &Subscriptions,
    send: impl Fn(ServerNotification) -> F,
) {
    let metrics = &api.server.metrics;
    let _counted = Counted::new(&metrics.streams);
    let sending = async {
        loop {
            for (topic, cause) in subscriptions.take_pending().await {
                if !is_authenticated(api) || !send(notification(topic, cause)).await {
                    return;
                }
                metrics.notifications.inc();
            }
        }
    };
    tokio::select! {
        () = sending => {}
        () = ended(api) => {}
        () = login::ended(api.principal.login.as_deref()) => {}
    }
}

/// Returns when the token is no longer valid, or a stream that started now would have to end.
pub(crate) async fn ended(api: &Api) {
    let context = &api.server.context;
    let expires = api.principal.claims.expires().and_then(|expires| {
        let remaining = expires.duration_since(context.now()).try_into();
        Instant::now().checked_add(remaining.unwrap_or_default())
    });
    let (mut lifetime, mut signal) = (Lifetime::new(context, expires), context.signal.subscribe());
    loop {
        lifetime.observe(context, context.phase());
        if lifetime.expired(context).is_some() || !is_authenticated(api) {
            return;
        }
        let heartbeat = Instant::now() + context.limits.streams.heartbeat;
        tokio::select! {
            _ = signal.changed() => {}
            () = sleep_until(lifetime.deadline().min(heartbeat).into()) => {}
        }
    }
}

fn is_authenticated(api: &Api) -> bool {
    let credential = api.principal.credential();
    let login = api.principal.login.as_ref();
    credential.is_none_or(|it| it.is_valid(&api.server.context.access()))
        && login.is_none_or(|login| login.check(Instant::now()).is_ok())
}

fn notification(topic: Topic, cause: Cause) -> ServerNotification {
    let mut notification: ServerNotification = match topic {
        Topic::Resource(uri) => {
            ResourceUpdatedNotification::new(ResourceUpdatedNotificationParam::new(uri)).into()
        }
        Topic::ResourceList => ResourceListChangedNotification::default().into(),
        Topic::ToolList => ToolListChangedNotification::default().into(),
    };
    if cause == Cause::Gap {
        let meta = notification.get_meta_mut();
        meta.insert("tidings/gap".to_owned(), true.into());
    }
    notification
}
