//! A one-pass lexer for comments, strings, numbers, calls and a language's keywords.

use std::collections::HashSet;

use hl_lite::{Kind, Span};

pub(super) struct Syntax {
    /// Separated by spaces, as are the keywords.
    names: &'static str,
    line_comment: &'static str,
    keywords: &'static str,
}

const SYNTAXES: [Syntax; 9] = [
    Syntax {
        names: "c h cc cpp c++ cxx hpp",
        line_comment: "//",
        keywords: "#define #else #endif #if #ifdef #ifndef #include #pragma auto bool break case \
            catch char class const constexpr continue default delete do double else enum explicit \
            extern float for friend goto if inline int long namespace new operator override \
            private protected public return short signed sizeof static struct switch template this \
            throw try typedef typename union unsigned using virtual void volatile while",
    },
    Syntax {
        names: "cs csharp c#",
        line_comment: "//",
        keywords: "abstract as async await base bool break byte case catch char class const \
            continue decimal default do double else enum finally float for foreach get if in int \
            interface internal is long namespace new object out override private protected public \
            readonly record ref return sealed set static string struct switch this throw try \
            using var virtual void while yield",
    },
    Syntax {
        names: "go golang",
        line_comment: "//",
        keywords: "any bool break byte case chan const continue default defer else error \
            fallthrough float64 for func go goto if import int int64 interface map package range \
            return rune select string struct switch type uint64 var",
    },
    Syntax {
        names: "java",
        line_comment: "//",
        keywords: "abstract assert boolean break byte case catch char class continue default do \
            double else enum extends final finally float for if implements import instanceof int \
            interface long new package private protected public record return short static super \
            switch synchronized this throw throws try var void volatile while",
    },
    Syntax {
        names: "kotlin kt",
        line_comment: "//",
        keywords: "as break catch class companion const continue data do else enum finally for \
            fun if import in interface internal is object open override package private public \
            return sealed super suspend this throw try val var when while",
    },
    Syntax {
        names: "php",
        line_comment: "//",
        keywords: "abstract as break case catch class const continue default do echo else elseif \
            extends final finally fn for foreach function if implements interface match namespace \
            new private protected public require return static switch throw trait try use while",
    },
    Syntax {
        names: "ruby rb",
        line_comment: "#",
        keywords: "and begin break case class def do else elsif end ensure for if in module next \
            not or raise require rescue return self super then unless until when while yield",
    },
    Syntax {
        names: "sql mysql pgsql postgres postgresql sqlite",
        line_comment: "--",
        keywords: "add all alter and as asc begin between by case check column commit constraint \
            create cross default delete desc distinct drop else end exists for foreign from full \
            function grant group having if in index inner insert into is join key left like limit \
            not offset on or order outer primary references returning right rollback select set \
            table then to trigger union unique update using values view when where with",
    },
    Syntax {
        names: "swift",
        line_comment: "//",
        keywords: "as async await break case catch class continue default defer do else enum \
            extension for func guard if import in init is let private protocol public return self \
            static struct switch throw throws try var where while",
    },
];

const CONSTANTS: [&str; 6] = ["NULL", "false", "nil", "null", "nullptr", "true"];

impl Syntax {
    pub(super) fn named(language: &str) -> Option<&'static Self> {
        let mut syntaxes = SYNTAXES.iter();
        syntaxes.find(|syntax| syntax.names.split(' ').any(|name| name == language))
    }

    /// Returns tokens that together are `code`.
    pub(super) fn tokens<'a>(&self, code: &'a str) -> Vec<Span<'a>> {
        let keywords = HashSet::from_iter(self.keywords.split(' '));
        let mut tokens = Vec::<Span<'a>>::new();
        let mut start = 0;
        while start < code.len() {
            let (kind, len) = self.first_token(&code[start..], &keywords);
            let previous = tokens.pop_if(|previous| previous.kind == kind);
            let merged_len = previous.map_or(0, |previous| previous.text.len());
            let text = &code[start - merged_len..start + len];
            tokens.push(Span { kind, text });
            start += len;
        }
        tokens
    }

    /// Returns the kind and length of the token that starts `code`, which must not be empty.
    fn first_token(&self, code: &str, keywords: &HashSet<&str>) -> (Kind, usize) {
        let first_len = code.ceil_char_boundary(1);
        if code.starts_with(self.line_comment) {
            return (Kind::Comment, code.find('\n').unwrap_or(code.len()));
        }
        if let Some(body) = code.strip_prefix("/*").filter(|_| self.line_comment != "#") {
            let len = body.find("*/").map(|end| end + "/**/".len());
            return (Kind::Comment, len.unwrap_or(code.len()));
        }
        if code.starts_with(['"', '\'', '`']) {
            return (Kind::String, string_len(code));
        }
        let is_letter = |letter: char| letter.is_alphanumeric() || letter == '_';
        if !code.starts_with(is_letter) && !code.starts_with('#') {
            return (Kind::Plain, first_len);
        }
        let rest = code[first_len..].trim_start_matches(is_letter);
        let word = &code[..code.len() - rest.len()];
        let is_sql = self.line_comment == "--";
        let kind = if word.starts_with(|first: char| first.is_ascii_digit()) {
            Kind::Number
        } else if CONSTANTS.contains(&word) {
            Kind::Constant
        } else if keywords.contains(word) || is_sql && keywords.contains(&*word.to_lowercase()) {
            Kind::Keyword
        } else if rest.starts_with('(') {
            Kind::Function
        } else {
            Kind::Plain
        };
        (kind, word.len())
    }
}

/// The length of the string that starts `code`. Only one in backticks continues on the next line.
fn string_len(code: &str) -> usize {
    let quote = code.as_bytes()[0];
    let mut bytes = code.bytes().enumerate().skip(1);
    while let Some((index, byte)) = bytes.next() {
        match byte {
            _ if byte == quote => return index + 1,
            _ if quote == b'`' => {}
            b'\n' => return index,
            b'\\' => _ = bytes.next(),
            _ => {}
        }
    }
    code.len()
}
