//! The bar that joins the server's pages. The library renders the same links itself.

use tidings_http::answer::Answer;

use crate::app::Call;

const STYLE: &str = "<style>
  .bar { display: flex; align-items: center; gap: 1.25rem; box-sizing: border-box; height: 3rem;
    padding: 0 1.25rem; border-bottom: 1px solid var(--line); font: 15px/1.5 system-ui, sans-serif;
    white-space: nowrap; overflow-x: auto; }
  .bar a { color: var(--soft); text-decoration: none; }
  .bar a[aria-current] { color: var(--mark); font-weight: 600; }
</style>";

/// Responds with `html`, which is the page at `own_path`, and inserts the bar before its `<main>`.
pub(crate) fn page(call: &Call, own_path: &str, html: &str) -> Answer {
    let links = library::NAVIGATION.map(|(name, path)| match path == own_path {
        true => format!("<a href=\".{path}\" aria-current=\"page\">{name}</a>"),
        false => format!("<a href=\".{path}\">{name}</a>"),
    });
    let links = links.concat();
    let bar = format!("<nav class=\"bar\" aria-label=\"Server\"><b>Tidings</b>{links}</nav>");
    call.page(&html.replacen("<main>", &format!("{STYLE}\n{bar}\n<main>"), 1))
}
