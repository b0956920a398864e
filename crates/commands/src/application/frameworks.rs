//! The frameworks that have a guide: how to recognise each, and what an application adds.

use std::fmt::Write;
use std::fs;
use std::path::Path;

/// A framework with a recorder. Its lines are excerpts of its guide.
#[derive(Debug)]
pub struct Framework {
    /// Its name.
    pub name: &'static str,
    /// The path of its guide in the repository.
    pub guide: &'static str,
    /// What to add, each as its place and its code.
    pub additions: &'static [(&'static str, &'static str)],
    /// An application has one of these files, with `marker` in it.
    files: &'static [&'static str],
    /// In lower case.
    marker: &'static str,
}

const PIP: (&str, &str) = (
    "In a terminal",
    r#"pip install "git+$REPOSITORY#subdirectory=clients/python""#,
);
const NPM: (&str, &str) = ("In a terminal", r#"npm install "git+$REPOSITORY""#);
const COMPOSER: (&str, &str) = (
    "In a terminal",
    r#"composer config repositories.tidings vcs "$REPOSITORY"
composer require tidings/laravel:dev-main"#,
);
const JINJA: (&str, &str) = (
    "In the base template",
    r#"<head>{{ tidings_script() }}</head>
<main id="content" data-live>…</main>"#,
);
const INSTRUMENT: (&str, &str) = (
    "Around Prisma, Drizzle or another client",
    r#"import { instrument } from "@tidings/client/record";
const db = instrument(drizzle(…));"#,
);
const PYTHON_FILES: &[&str] = &[
    "requirements.txt",
    "pyproject.toml",
    "Pipfile",
    "app.py",
    "main.py",
];

/// These can run in Express, but need other lines than its templates do.
const OTHER_RENDERERS: &[&str] = &[
    "\"@react-router/",
    "\"@remix-run/",
    "\"@sveltejs/kit\"",
    "\"nuxt\"",
];

/// Node.js is last, because the applications of other frameworks have a `package.json` too.
pub const FRAMEWORKS: &[Framework] = &[
    Framework {
        name: "Django",
        guide: "docs/guide/django.md",
        additions: &[
            PIP,
            (
                "At the end of the settings",
                r#"INSTALLED_APPS = [*INSTALLED_APPS, "tidings.django"]
MIDDLEWARE = ["tidings.django.LiveMiddleware", *MIDDLEWARE]"#,
            ),
            (
                "In the base template's head, and around what should update",
                r#"{% load tidings %}
{% tidings_script %}
<main id="content" data-live>"#,
            ),
        ],
        files: &["manage.py"],
        marker: "django",
    },
    Framework {
        name: "Rails",
        guide: "docs/guide/rails.md",
        additions: &[
            ("In the Gemfile", r#"gem "tidings", git: "REPOSITORY""#),
            (
                "In the layout",
                r#"<head><%= tidings_script %></head>
<main id="content" data-live><%= yield %></main>"#,
            ),
        ],
        files: &["config/application.rb"],
        marker: "rails",
    },
    Framework {
        name: "Laravel",
        guide: "docs/guide/laravel.md",
        additions: &[
            COMPOSER,
            (
                "In the layout",
                r#"<head>@tidingsScript …</head>
<main id="content" data-live>@yield('content')</main>"#,
            ),
        ],
        files: &["artisan"],
        marker: "",
    },
    Framework {
        name: "PHP",
        guide: "docs/guide/php.md",
        additions: &[
            COMPOSER,
            (
                "At the start of every request, and in place of new PDO",
                r"Tidings\Live::start();
$db = new Tidings\PDO($dsn, $user, $password, $options);",
            ),
            (
                "In the layout",
                r#"<head><?= Tidings\Live::script() ?>…</head>
<main id="content" data-live>…</main>"#,
            ),
        ],
        files: &["composer.json", "index.php", "public/index.php"],
        marker: "",
    },
    Framework {
        name: "Flask",
        guide: "docs/guide/flask.md",
        additions: &[
            PIP,
            (
                "Where the application is created",
                r#"from tidings.wsgi import LiveMiddleware, script_tag
app.wsgi_app = LiveMiddleware(app.wsgi_app, db)
app.jinja_env.globals["tidings_script"] = script_tag"#,
            ),
            JINJA,
        ],
        files: PYTHON_FILES,
        marker: "flask",
    },
    Framework {
        name: "FastAPI",
        guide: "docs/guide/fastapi.md",
        additions: &[
            PIP,
            (
                "After the other middleware",
                r#"from tidings.asgi import LiveMiddleware, script_tag
app.add_middleware(LiveMiddleware, engine=engine)
templates.env.globals["tidings_script"] = script_tag"#,
            ),
            JINJA,
        ],
        files: PYTHON_FILES,
        marker: "fastapi",
    },
    Framework {
        name: "Next.js",
        guide: "docs/guide/nextjs.md",
        additions: &[
            NPM,
            INSTRUMENT,
            (
                "In instrumentation.ts",
                r#"import { liveServer } from "@tidings/client/record";
export function register() {
  liveServer();
}"#,
            ),
            (
                "In the layout",
                r#"import { Live } from "@tidings/client/next";
<Live />"#,
            ),
        ],
        files: &["package.json"],
        marker: "\"next\"",
    },
    Framework {
        name: "Node.js",
        guide: "docs/guide/node.md",
        additions: &[
            NPM,
            INSTRUMENT,
            (
                "In Express, before the other middleware",
                r#"import { liveMiddleware, scriptTag } from "@tidings/client/record";
app.use(liveMiddleware({ pages: true }));
app.locals.tidingsScript = scriptTag;"#,
            ),
            (
                "In an EJS layout",
                r#"<head><%- tidingsScript() %></head>
<main id="content" data-live>…</main>"#,
            ),
        ],
        files: &["package.json"],
        marker: "\"express\"",
    },
];

impl Framework {
    /// The framework of the application in `directory`.
    pub fn detect(directory: &Path) -> Option<&'static Self> {
        FRAMEWORKS.iter().find(|framework| {
            let paths = framework.files.iter().map(|file| directory.join(file));
            let mut texts = paths.filter(|path| path.is_file()).flat_map(fs::read);
            texts.any(|text| {
                let text = String::from_utf8_lossy(&text).to_lowercase();
                text.contains(framework.marker)
                    && !OTHER_RENDERERS.iter().any(|name| text.contains(name))
            })
        })
    }

    /// Its additions, for a terminal.
    pub fn instructions(&self) -> String {
        let Self { name, guide, .. } = self;
        let mut text = format!(
            "A {name} application adds these lines ({guide}).\n\
             REPOSITORY is the Git URL of Tidings.\n\n"
        );
        for (place, code) in self.additions {
            let _ = writeln!(text, "  {place}:\n    {}", code.replace('\n', "\n    "));
        }
        text + "\n"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_line_is_in_the_guide_of_its_framework() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        for framework in FRAMEWORKS {
            let guide = fs::read_to_string(root.join(framework.guide)).unwrap();
            let blocks = framework.additions.iter().map(|(_, code)| code);
            for line in blocks.flat_map(|code| code.lines()) {
                assert!(guide.contains(line), "{} lacks {line}", framework.guide);
            }
        }
    }
}
