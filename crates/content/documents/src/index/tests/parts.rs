//! Who looks at many documents lets writers in between (P2).

use std::cell::Cell;
use std::sync::{RwLock, RwLockReadGuard};

use wire::DocPath;

use crate::index::fixture::{index, path};
use crate::index::walk::PART_NAMES;
use crate::index::{self, Index, Standing};
use crate::{ListRequest, Lookup, LookupRequest};

/// Reads the index as the store does, and has a writer come before each look.
struct Busy {
    index: RwLock<Index>,
    looks: Cell<usize>,
    /// Rights asked for during this look.
    asked: Cell<usize>,
}

impl Busy {
    fn look(&self) -> RwLockReadGuard<'_, Index> {
        // It would wait here for whoever still holds the index.
        let mut writer = self.index.try_write().expect("no reader holds the index");
        let changed = path(&format!("/closed/{:02}.md", self.looks.get()));
        writer.set_standing(&changed, Standing::Live);
        drop(writer);
        self.looks.set(self.looks.get() + 1);
        self.asked.set(0);
        self.index.read().unwrap()
    }

    fn is_closed(&self, _: &DocPath) -> bool {
        self.asked.set(self.asked.get() + 1);
        assert!(
            self.asked.get() <= PART_NAMES,
            "a writer waits for too much"
        );
        false
    }
}

#[test]
fn a_writer_waits_for_a_part_of_a_search_and_not_for_all_of_it() {
    const DOCUMENTS: usize = 10 * PART_NAMES;
    let names: Vec<_> = (0..DOCUMENTS)
        .map(|number| format!("/closed/{number:02}.md"))
        .collect();
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    let busy = Busy {
        index: RwLock::new(index(&names)),
        looks: Cell::new(0),
        asked: Cell::new(0),
    };
    let can_read = |at: &DocPath| busy.is_closed(at);
    let everything = Lookup::parse(LookupRequest {
        query: "*",
        ..LookupRequest::default()
    })
    .unwrap();
    let page = ListRequest {
        page_size: 10,
        after: None,
        include_archived: false,
        include_attachments: false,
    };
    let found = everything.run(|| busy.look(), &path("/"), &can_read);
    assert!(found.unwrap().rows.is_empty());
    assert!(busy.looks.take() >= 10);
    let root = index::list(|| busy.look(), &path("/"), &page, &can_read);
    assert!(root.unwrap().entries.is_empty());
    assert!(busy.looks.take() >= 10);
    let closed = index::list(|| busy.look(), &path("/closed"), &page, &can_read);
    assert_eq!(closed, None);
    assert!(busy.looks.take() >= 20);
}
