//! Rendered versions, shared by all readers. Concurrent requests for one version share one render.
//!
//! A caller must have fetched the version, which checks its permission. An entry is used only if
//! its hash is that of the fetched file, so changes and gaps need no invalidation.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use documents::Fetched;
use mutex::lock;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;
use views::{Cache, Cacheable};
use wire::{ContentHash, DocPath};

use crate::comments::visible_summary;
use crate::limits::RENDER_CACHE_BYTES_MAX;
use crate::markdown::{self, Markup};
use crate::visit::stem;

#[derive(Clone, Debug)]
pub(crate) struct Rendered {
    file_hash: ContentHash,
    pub(crate) title: Arc<str>,
    pub(crate) tags: Arc<[String]>,
    pub(crate) markup: Arc<Markup>,
}

impl Cacheable for Rendered {
    fn heap_bytes(&self) -> usize {
        let outline = self.markup.outline.iter().map(|it| 2 * it.text.len());
        let tags = self.tags.iter().map(String::len);
        self.markup.html.heap_bytes() + self.title.len() + outline.chain(tags).sum::<usize>()
    }
}

#[derive(Debug)]
pub(crate) struct RenderCache {
    state: Mutex<State>,
    renders: Counter,
}

#[derive(Debug)]
struct State {
    done: Cache<Rendered>,
    running: HashMap<(DocPath, ContentHash), Arc<OnceLock<Rendered>>>,
}

impl RenderCache {
    pub(crate) fn new(registry: &mut Registry) -> Self {
        let renders = Counter::default();
        registry.register("renders", "Versions rendered as HTML", renders.clone());
        let state = Mutex::new(State {
            done: Cache::new(RENDER_CACHE_BYTES_MAX, Duration::MAX),
            running: HashMap::new(),
        });
        Self { state, renders }
    }

    pub(crate) fn render(&self, fetched: &Fetched) -> Rendered {
        let (path, file_hash) = (&fetched.path, fetched.info.file_hash);
        let key = (path.clone(), Some(fetched.info.version));
        let mut state = lock(&self.state);
        let cached = state.done.get(&key, Instant::now());
        if let Some(rendered) = cached.filter(|it| it.file_hash == file_hash) {
            return rendered;
        }
        let running = state.running.entry((path.clone(), file_hash));
        let running = running.or_default().clone();
        drop(state);

        let render = || {
            self.renders.inc();
            let summary = visible_summary(fetched);
            let mut markup = markdown::render(path, &summary.text);
            markup.has_title |= summary.is_title_in_text;
            let rendered = Rendered {
                file_hash,
                title: stem(&summary.title).into(),
                tags: summary.tags.into(),
                markup: Arc::new(markup),
            };
            let State { done, running } = &mut *lock(&self.state);
            done.insert(key, rendered.clone(), done.ticket(), Instant::now());
            running.remove(&(path.clone(), file_hash));
            rendered
        };
        running.get_or_init(render).clone()
    }
}
