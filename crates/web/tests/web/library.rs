//! The library's pages: rendering, permissions and bounds. `clients/js` tests them in a browser.

use tokio::task::JoinSet;

use crate::world::{Answer, World, ask, token, within};

const EDITOR: &[(&str, &str)] = &[("Authorization", "Bearer editor")];
const READER: &[(&str, &str)] = &[("Authorization", "Bearer reader")];

/// `editor` can publish anything, and only `reader` can read `/private/`.
async fn protected() -> World {
    let tokens = token("editor", "/**", &["publish"]) + &token("reader", "/private/**", &["read"]);
    World::with_tokens(&tokens).await
}

async fn write(world: &World, path: &str, body: &str) {
    let url = format!("/v1/documents{path}");
    let written = world.put(&url, EDITOR, body).await;
    assert_eq!(written.status, 201, "{}", written.text());
}

/// Requests a page until the link index is current, as the script does.
async fn page_as(world: &World, target: &str, headers: &[(&str, &str)]) -> Answer {
    let url = format!("/library{target}");
    within(async {
        loop {
            let page = world.ask("GET", &url, headers, b"").await;
            if !page.text().contains(" data-stale") {
                return page;
            }
        }
    })
    .await
}

async fn page(world: &World, target: &str) -> String {
    page_as(world, target, &[]).await.text().to_owned()
}

async fn article(world: &World, target: &str) -> String {
    between(&page(world, target).await, "<article", "</article>").to_owned()
}

fn between<'a>(text: &'a str, start: &str, end: &str) -> &'a str {
    let rest = text.split_once(start).expect(text).1;
    rest.split_once(end).expect(text).0
}

#[track_caller]
fn assert_contains(html: &str, expected: &[&str]) {
    for part in expected {
        assert!(html.contains(part), "no {part:?} in {html}");
    }
}

fn metric(world: &World, name: &str) -> u64 {
    let prefix = format!("\ntidings_library_{name} ");
    between(&world.metrics(), &prefix, "\n").parse().unwrap()
}

#[tokio::test]
async fn markdown_is_rendered_the_same_with_a_bom_and_crlf() {
    let world = World::open().await;
    let text = "---\ntitle: Tea <time>\ntags: [drink]\n---\n## Brew it\n\n| a |\n|--:|\n| 1 |\n\n\
                - [x] boil\n\n> [!TIP]\n> Warm the pot.[^1]\n\n## Brew it\n\n[^1]: Twice.\n";
    write(&world, "/a.md", text).await;
    let saved_on_windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    write(&world, "/b.md", &saved_on_windows).await;
    let expected = [
        "<h1>Tea &#60;time&#62;</h1>",
        "<h2 id=\"brew-it-1\">",
        "<a href=\"#brew-it-1\">Brew it</a>",
        "<td align=\"right\">1</td>",
        "type=\"checkbox\"",
        "markdown-alert-tip",
        "<li id=\"fn-1\">",
        "?q=drink",
    ];
    assert_contains(&page(&world, "/a.md").await, &expected);
    // The sanitiser adds a checkbox's attributes in any order.
    let normalised = |html: String| html.replace(" disabled=\"\"", "");
    assert_eq!(
        normalised(article(&world, "/a.md").await),
        normalised(article(&world, "/b.md").await)
    );
    world.stop().await;
}

#[tokio::test]
async fn mkdocs_syntax_is_rendered_in_pages_and_embeds() {
    let world = World::open().await;
    let text =
        "## Pot {#lid}\n\n??? tip \"Proof\"\n\n    \\[x^2\\]\n\n    See \\[1\\].%%hidden%%\n";
    write(&world, "/a.md", text).await;
    write(&world, "/b.md", "![[a#Pot]]").await;
    for target in ["/a.md", "/b.md"] {
        let html = article(&world, target).await;
        assert_contains(&html, &["<details", "<msup>", "<p>See [1].</p>"]);
    }
    assert_contains(
        &article(&world, "/a.md").await,
        &["id=\"pot\"", "id=\"lid\""],
    );
    world.stop().await;
}

#[tokio::test]
async fn captions_and_links_to_headings_show_no_markup() {
    let world = World::open().await;
    let text = "[[#Lid]] [[a#Lid]] [[a#Lid|#1]]\n\n<div>*Pot*<br>by [us](a.md)<br>2*3*4</div>";
    write(&world, "/a.md", text).await;
    let html = article(&world, "/a.md").await;
    assert_contains(&html, &[">Lid</a>", ">a › Lid</a>", ">#1</a>"]);
    assert_contains(&html, &["<em>Pot</em>", ">us</a>", "2*3*4"]);
    world.stop().await;
}

#[tokio::test]
async fn formulas_in_captions_and_infix_commands_are_rendered() {
    let world = World::open().await;
    let text = "<center>é ${a \\over {n \\choose k}}$ <b>$5 or *$6*</b></center>\n\n<pre>$x$</pre>";
    write(&world, "/a.md", text).await;
    let html = article(&world, "/a.md").await;
    assert_contains(&html, &["é <math", "</math> <b>$5 or *$6*</b>", "<pre>$x$"]);
    assert_eq!(html.matches("<mfrac").count(), 2);

    // Every sequence of four pieces keeps the text around it.
    let pieces = ["$", "{", "}", r"\over ", "\\", "é", ">", "<br>"];
    let blocks = (0..4096).map(|number: usize| {
        let latex = [0, 3, 6, 9]
            .map(|shift| pieces[(number >> shift) % 8])
            .concat();
        format!("<div>before ${latex}$ after</div>\n\n")
    });
    write(&world, "/b.md", &String::from_iter(blocks)).await;
    let html = article(&world, "/b.md").await;
    assert_eq!(html.matches("<div>before ").count(), 4096);
    assert_eq!(html.matches(" after</div>").count(), 4096);
    world.stop().await;
}

#[tokio::test]
async fn callouts_highlights_and_anchors_are_rendered_and_comments_are_not() {
    let world = World::open().await;
    let text = "%%\n# hidden\n\n[[b]]\n%%\n\n> [!faq]- See [[b#Care#Lid]]\n> Folded\n\n\
                > [!unknown]\n> Body %%hidden%% `%%code%%`\n\n==Marked== ^rule\n\n\
                [[b#^rule]] [[b#C# tips]] ![[cup.PNG|100]]\n";
    write(&world, "/Tea%20notes.md", text).await;
    let html = page(&world, "/Tea%20notes.md").await;
    let expected = [
        "<title>Tea notes · Tidings</title>",
        "<h1>Tea notes</h1>",
        "<details class=\"markdown-alert markdown-alert-warning\"><summary",
        "b.md#lid\"",
        "<p class=\"markdown-alert-title\">Unknown</p>",
        "<code>%%code%%</code>",
        "<p id=\"^rule\"><mark>Marked</mark>",
        "b.md#%5Erule\"",
        "b.md#c-tips\"",
        "alt=\"cup.PNG\"",
    ];
    assert_contains(&html, &expected);
    let article = between(&html, "<article", "</article>");
    assert!(
        !article.contains("hidden") && !article.contains("[!"),
        "{article}"
    );
    world.stop().await;
}

#[tokio::test]
async fn a_block_id_counts_only_at_the_end_of_its_paragraph() {
    let world = World::open().await;
    let text = "One ^middle\nTwo ^end\n\n![[cup.png]]^cup\n";
    write(&world, "/a.md", text).await;
    let html = article(&world, "/a.md").await;
    assert_contains(
        &html,
        &["<p id=\"^end\">One ^middle\nTwo", "<p id=\"^cup\">"],
    );
    world.stop().await;
}

#[tokio::test]
async fn code_is_highlighted_and_formulas_become_mathml() {
    let world = World::open().await;
    let text = "## Area $r^2$\n\nFor $5 and $6, $\\nonsense<b>$ $\\color{red} a\\ b$\n\n\
                $$\n\\boxed{a}\n- b \\tag{1}\n$$\n\n```math\n\\sqrt z\n```\n\n\
                ```rust,ignore\nlet tag = \"<b>\";\n```\n\n```SQL\nSELECT 1 -- it's é\n```\n\n\
                ```mermaid\ngraph TD\n```\n";
    write(&world, "/a.md", text).await;
    let html = article(&world, "/a.md").await;
    let expected = [
        "id=\"area-r2\"",
        "<math display=\"inline\"><msup><mi>r</mi><mn>2</mn></msup></math>",
        "For $5 and $6, <span class=\"latex\"><code>$\\nonsense&lt;b&gt;$</code>",
        "<math display=\"block\"><mrow class=\"boxed\">",
        "<mtext>1</mtext>",
        "<msqrt><mi>z</mi></msqrt>",
        "<span class=\"hl-keyword\">let</span>",
        "<span class=\"hl-string\">\"&lt;b&gt;\"</span>",
        "<span class=\"hl-keyword\">SELECT</span>",
        "<span class=\"hl-comment\">-- it's é</span>",
        "<code>graph TD\n</code>",
    ];
    assert_contains(&html, &expected);
    assert!(!html.contains("style=") && !html.contains("nbsp"), "{html}");

    write(&world, "/b.md", "$$\nx $$\n\n## After\n\n$$\ny\n$$\n").await;
    let html = article(&world, "/b.md").await;
    assert_contains(&html, &["<mi>x</mi>", "id=\"after\"", "<mi>y</mi>"]);
    world.stop().await;
}

#[tokio::test]
async fn formulas_and_code_beyond_the_limits_are_shown_as_written() {
    use library::limits::{CODE_BLOCK_BYTES_MAX, FORMULA_BYTES_MAX};
    let world = World::open().await;
    let nested = |command: &str| command.repeat(FORMULA_BYTES_MAX / command.len() - 1);
    let formulas = [
        format!("{} x", nested(r"\sqrt")),
        format!("{} x", nested(r"\hat")),
        format!("{}x{}", "{".repeat(1_000), "}".repeat(1_000)),
        "x".repeat(FORMULA_BYTES_MAX + 1),
        r"\def\a#1{\a{#1#1#1#1}}\a x".to_owned(),
        r"\operatorname{<div>}".to_owned(),
        r"\begin{array}{|}a\end{array}".to_owned(),
    ];
    let text = String::from_iter(formulas.iter().map(|latex| format!("${latex}$\n\n")));
    let code = "1 ".repeat(CODE_BLOCK_BYTES_MAX);
    write(&world, "/a.md", &format!("{text}$z$\n```js\n{code}\n```")).await;
    let html = article(&world, "/a.md").await;
    assert_eq!(html.matches("class=\"latex\"").count(), formulas.len());
    assert_contains(&html, &["<mi>z</mi>", &code]);
    world.stop().await;
}

#[tokio::test]
async fn embeds_follow_their_documents_and_the_readers_permissions() {
    let world = protected().await;
    let text = "![[pot#Lid]]\n\n![[pot#^rule]] ![[pot#^quote]]\n\n![[plans]]\n\n![[a]]\n\n\
                <hr title=\"x\" data-embed=\"wiki:pot\"><hr data-embed=\"wiki:pot\" title=\"x\">";
    write(&world, "/a.md", text).await;
    write(&world, "/private/plans.md", "Secret ![[a]]").await;
    let pot = "# Pot\n\nSpout\n\n- Never boil ^rule\n- Rinse\n\n## Lid\n\nRound %%hidden%%\n\n\
               ## Lore\n\n> - Old\n> - Wise\n^quote\n";
    write(&world, "/kitchen/pot.md", pot).await;

    let public = article(&world, "/a.md").await;
    assert_contains(
        &public,
        &[
            "<h2>Lid</h2>",
            "Never boil",
            "Old",
            "Wise",
            "plans.md\" data-missing",
        ],
    );
    assert_eq!(public.matches("Round").count(), 1, "{public}");
    for absent in ["Secret", "Spout", "Rinse", "hidden"] {
        assert!(!public.contains(absent), "{absent} in {public}");
    }
    let private = page_as(&world, "/a.md", READER).await;
    assert_eq!(private.text().matches("Secret").count(), 1);

    write(&world, "/kitchen/pot.md", "## Lid\n\nSquare").await;
    assert_contains(&article(&world, "/a.md").await, &["Square"]);

    // Each level embeds the next one ten times.
    for level in 0..6 {
        let text = format!("level{level} {}", format!("![[{}]] ", level + 1).repeat(10));
        write(&world, &format!("/{level}.md"), &text).await;
    }
    let nested = article(&world, "/0.md").await;
    assert!(nested.contains("level4") && !nested.contains("level5"));
    assert!(nested.matches("level").count() <= 101);
    world.stop().await;
}

#[tokio::test]
async fn links_follow_documents_as_they_appear_without_another_render() {
    let world = World::open().await;
    let text = "[[Green Tea#How Long|brew]] [up](../pot.md#lid) <a href='../pot.md'>raw</a> \
                [folder](../drinks/) [out](https://example.com/a.md) ![A cup](cup.png)";
    write(&world, "/notes/a.md", text).await;
    let before = article(&world, "/notes/a.md").await;
    let expected = [
        "href=\"../../library/notes/Green%20Tea.md#how-long\" data-missing",
        "href=\"../../library/pot.md#lid\" data-missing",
        "href=\"https://example.com/a.md\"",
        "alt=\"A cup\"",
    ];
    assert_contains(&before, &expected);
    assert_eq!(before.matches("data-missing").count(), 4);
    assert!(!before.contains("cup.png"));

    write(&world, "/drinks/green%20tea.md", "# Green").await;
    write(&world, "/pot.md", "# Pot").await;
    let after = article(&world, "/notes/a.md").await;
    assert_contains(&after, &["library/drinks/green%20tea.md#how-long\""]);
    assert!(!after.contains("data-missing"), "{after}");
    assert_eq!(metric(&world, "renders_total"), 1);

    let pot = page(&world, "/pot.md").await;
    assert_contains(between(&pot, "ui:backlinks", "</ul>"), &["/notes/a.md"]);
    let graph = page(&world, "/pot.md?graph").await;
    assert_contains(&graph, &["<title>/drinks/green tea.md</title>"]);
    world
        .ask("DELETE", "/v1/documents/notes/a.md", &[], b"")
        .await;
    assert_contains(&page(&world, "/pot.md").await, &["None yet."]);
    assert_eq!(page_as(&world, "/notes/a.md", &[]).await.status, 410);
    world.stop().await;
}

#[tokio::test]
async fn the_link_index_includes_changes_that_a_gap_hid() {
    let world = World::open().await;
    write(&world, "/pot.md", "# Pot").await;
    let feed = world.store.feed();
    for round in 1..=20 {
        let has_link = round % 2 == 1;
        write(&world, "/tea.md", if has_link { "[[pot]]" } else { "-" }).await;
        // Whether or not the index has read the change yet, it loses its place in the feed.
        feed.restart(wire::Epoch::from_random([round; 6]), feed.head().seq);
        assert_eq!(
            page(&world, "/pot.md").await.contains("None yet"),
            !has_link
        );
    }
    world.stop().await;
}

#[tokio::test]
async fn nothing_in_a_document_or_its_name_becomes_active() {
    let world = World::open().await;
    let text = "# <script>bad()</script>\n\n<img src=x onerror=bad()>\n\n[a](javascript:bad()) \
                <a href=' JAVASCRIPT:bad()'>b</a> [c](data:text/html,bad())\n\n\
                <svg onload=bad()></svg><iframe src=/bad()></iframe><style>bad()</style>\n\n\
                <p id='ui:bad()' style='bad()' class='bad()' data-action='bad()'>x</p></article>\n\
                </textarea><script>bad()</script>";
    let path = "/%3Cscript%3E%22/%22%3E%3Cscript%3E.md";
    write(&world, &format!("{path}?tag=%3Cscript%3E"), text).await;
    let html = article(&world, path).await;
    // Only the label of the heading's anchor has it, as text.
    assert!(html.matches("bad()").count() <= 1, "{html}");
    let views = [
        "",
        "?edit",
        "?diff=1",
        "?graph",
        "?history",
        "?q=%3Cscript%3E",
    ];
    for query in views.into_iter().chain(["/missing.md", "/"]) {
        let page = page_as(&world, &format!("{path}{query}"), &[]).await;
        assert_eq!(page.text().matches("<script").count(), 1, "{}", page.text());
        let policy = page.field("content-security-policy").unwrap();
        assert!(policy.contains("script-src 'self';") && !policy.contains("unsafe"));
    }
    world.stop().await;
}

#[tokio::test]
async fn protected_documents_leave_no_trace_in_public_pages() {
    let world = protected().await;
    let text = "# Plans\n[[secret]] [[b]] [x](private/secret.md) [y](private/)";
    write(&world, "/a.md", text).await;
    write(&world, "/z/z/b.md", "# B").await;
    let targets = [
        "/",
        "/?q=plans",
        "/?part=sidebar&open=/private",
        "/a.md",
        "/a.md?graph",
        "/z/z/b.md?graph",
        "/plans.md",
        "/private/",
        "/private/secret.md",
        "/private/secret.md?edit&base=0",
        "/private/secret.md?history",
        "/private/secret.md?diff=1",
        "/private/secret.md?version=1",
        "/private/secret.md?graph",
    ];
    let public = async || {
        let mut pages = Vec::new();
        for target in targets {
            // Whatever is cached for the reader must not be served to others.
            page_as(&world, target, READER).await;
            let page = page_as(&world, target, &[]).await;
            pages.push((target, page.status, page.text().to_owned()));
        }
        pages
    };
    let before = public().await;
    write(&world, "/private/secret.md", "# Secret plans\n[[a]]").await;
    write(&world, "/private/b.md", "[[z/b]]").await;
    for (before, after) in before.iter().zip(&public().await) {
        assert_eq!(before, after);
    }

    for target in ["/?q=plans", "/a.md", "/private/", "/private/secret.md"] {
        let page = page_as(&world, target, READER).await;
        assert_contains(page.text(), &["Secret plans"]);
    }
    assert_eq!(page_as(&world, "/private/b.md", &[]).await.status, 401);
    assert_eq!(page_as(&world, "/private/b.md", EDITOR).await.status, 403);
    world.stop().await;
}

#[tokio::test]
async fn a_thousand_viewers_share_one_render_per_version() {
    let world = World::open().await;
    let text = "A *long* [[page]], so that requests overlap its render.\n\n".repeat(200);
    write(&world, "/a.md", &text).await;
    assert_eq!(
        metric(&world, "indexed"),
        0,
        "the index starts on first use"
    );
    for (version, count) in [(1, 20), (2, 1)] {
        let mut viewers = JoinSet::new();
        for _ in 0..50 {
            let addr = world.addr;
            viewers.spawn(async move {
                for _ in 0..count {
                    let page = ask(addr, "GET", "/library/a.md?part=main", &[], b"").await;
                    assert_contains(page.text(), &[&format!("Version {version},")]);
                }
            });
        }
        viewers.join_all().await;
        assert_eq!(metric(&world, "renders_total"), version);
        write(&world, "/a.md", &format!("{text}{version}")).await;
    }
    world.stop().await;
}

#[tokio::test]
async fn deep_nesting_keeps_its_text_and_loses_its_depth() {
    let world = World::open().await;
    let unclosed = String::from_iter((0..200).map(|n| format!("<b lang={n}><!-- </b> -->")));
    let attributes = String::from_iter((0..100_000).map(|n| format!("a{n} ")));
    let texts = [
        format!("{} core", ">".repeat(20_000)),
        format!("{}core", "- ".repeat(5_000)),
        format!("{0}core{0}", "*".repeat(20_000)),
        format!("{}core", "<div>".repeat(20_000)),
        format!("{}core", "<div title='</div>'>".repeat(20_000)),
        format!("<p>{unclosed}core{}", "<p>x".repeat(3_000)),
        format!("<div {attributes}>core"),
    ];
    for (number, text) in texts.iter().enumerate() {
        let path = format!("/{number}.md");
        write(&world, &path, text).await;
        let html = article(&world, &path).await;
        assert!(html.contains("core"), "{path}");
        assert!(!html.contains("<div") && !html.contains("<b "), "{path}");
        let nested = ["<blockquote>", "<ul>", "<strong>"];
        let depth: usize = nested.iter().map(|it| html.matches(it).count()).sum();
        assert!(depth <= library::limits::NESTING_MAX, "{path}: {depth}");
    }
    world.stop().await;
}

#[tokio::test]
async fn short_links_to_a_long_path_cannot_inflate_a_page() {
    let world = World::open().await;
    let folder = format!("/{}", "%20x".repeat(100)).repeat(10);
    write(&world, &format!("{folder}/b.md"), "# B").await;
    write(&world, "/a.md", &"[[b]] ".repeat(5_000)).await;
    let html = article(&world, "/a.md").await;
    assert!(html.contains(&format!("{folder}/b.md")));
    assert!(html.len() < library::limits::HTML_BYTES_MAX + (1 << 20));
    world.stop().await;
}

#[tokio::test]
async fn a_token_for_one_folder_of_a_protected_tree_can_browse_and_search_it() {
    let tokens = token("editor", "/**", &["publish", "read"]);
    let world = World::with_tokens(&(tokens + &token("reader", "/team/**", &["read"]))).await;
    write(&world, "/team/README.md", "# Team plan").await;
    write(&world, "/other/a.md", "# Other plan").await;
    for query in ["?part=sidebar", "?part=sidebar&q=plan"] {
        let sidebar = page_as(&world, &format!("/team/{query}"), READER).await;
        assert_contains(sidebar.text(), &["/team/README.md"]);
        assert!(!sidebar.text().contains("/other"));
    }
    // The script subscribes to the introduction, so that its edits are not throttled.
    let folder = page_as(&world, "/team/", READER).await;
    assert_contains(folder.text(), &["data-path=\"/team/README.md\""]);
    world.stop().await;
}

#[tokio::test]
async fn large_folders_and_graphs_are_cut_off() {
    use library::limits::{BACKLINKS_MAX, ENTRIES_MAX, GRAPH_NODES_MAX};
    let world = World::open().await;
    write(&world, "/hub.md", "# Hub").await;
    for number in 0..=ENTRIES_MAX {
        write(&world, &format!("/many/{number:03}.md"), "[[hub]]").await;
    }
    let hub = page(&world, "/hub.md").await;
    let backlinks = between(&hub, "ui:backlinks", "</section>");
    assert_eq!(backlinks.matches("<li>").count(), BACKLINKS_MAX);
    let graph = page(&world, "/hub.md?graph").await;
    assert_eq!(graph.matches("<circle").count(), GRAPH_NODES_MAX);

    let first = page(&world, "/many/?part=main").await;
    assert_eq!(first.matches("<li>").count(), ENTRIES_MAX);
    assert_contains(&first, &["?after=099.md"]);
    let second = page(&world, "/many/?part=main&after=099.md").await;
    assert_eq!(second.matches("<li>").count(), 1);
    let tree = page(&world, "/many/100.md?part=sidebar&open=/many").await;
    assert_contains(&tree, &["100.md\" aria-current", "More…"]);
    world.stop().await;
}

#[tokio::test]
async fn a_stale_draft_gets_a_diff_and_a_merge() {
    let world = protected().await;
    write(&world, "/a.md", "one\r\ntwo\r\nthree cups\r\n").await;
    write(&world, "/a.md", "one\r\ntwo\r\nthree pots\r\n").await;
    let changed = ["<mark>cups</mark>", "<mark>pots</mark>"];
    assert_contains(&page(&world, "/a.md?diff=2").await, &changed);
    assert_contains(&page(&world, "/a.md?edit&base=1").await, &changed);
    assert!(!page(&world, "/a.md?edit&base=2").await.contains("Conflict"));

    let url = "/library/a.md?base=1&version=2";
    let merge = |headers, draft| world.ask("POST", url, headers, draft);
    let merged = merge(EDITOR, b"ONE\ntwo\nthree cups").await;
    assert_eq!(merged.text(), "ONE\ntwo\nthree pots\n");
    let conflict = merge(EDITOR, b"one\ntwo\nthree mugs\n").await;
    assert_contains(conflict.text(), &["<<<<<<< your draft", "mugs", "pots"]);
    assert_eq!(merge(READER, b"x").await.status, 403);
    world.stop().await;
}

#[tokio::test]
async fn another_origin_can_neither_save_nor_preview() {
    let world = World::open().await;
    let foreign = [("Origin", "https://other.example")];
    for (method, url) in [("PUT", "/v1/documents/a.md"), ("POST", "/library/a.md")] {
        let response = world.ask(method, url, &foreign, b"x").await;
        assert_eq!(response.code(), "foreign-origin");
    }
    assert_contains(&page(&world, "/").await, &["No documents yet"]);
    world.stop().await;

    // A browser adds the cookie to any site's request, so it never authorises an edit.
    let world = protected().await;
    let forged = [foreign[0], ("Cookie", "tidings=editor")];
    for (method, url) in [("PUT", "/v1/documents/a.md"), ("POST", "/library/a.md")] {
        assert_eq!(world.ask(method, url, &forged, b"x").await.status, 401);
    }
    world.stop().await;
}
