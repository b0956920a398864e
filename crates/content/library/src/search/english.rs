//! English stop words and inflections.
//!
//! Only queries use them, so the index is the same for every language. A guess that is no word,
//! such as `deletted`, matches nothing.

const STOP_WORDS: &str = "a about am an and are as at be been but by can could did do does for \
    from had has have how i if in into is it its me my of on or our s should so t than that the \
    their them then there these they this to was we were what when where which who why will with \
    would you your";

pub(super) fn is_stop_word(word: &str) -> bool {
    STOP_WORDS.split(' ').any(|stop_word| stop_word == word)
}

/// Returns `word` and its regular forms: for `deleted`, also `delete`, `deletes` and `deleting`.
pub(super) fn forms(word: &str) -> Vec<String> {
    let mut forms = vec![word.to_owned()];
    if word.len() < 3 || !word.bytes().all(|byte| byte.is_ascii_lowercase()) {
        return forms;
    }
    forms.push(format!("{word}s"));
    let mut bases = bases(word);
    bases.retain(|base| base.len() >= 3 && base.contains(is_vowel));
    if bases.is_empty() {
        bases.push(word.to_owned());
    }
    forms.extend(bases.iter().flat_map(|base| inflections(base)));
    forms.sort_unstable();
    forms.dedup();
    forms
}

/// The words of which `word` may be an inflection.
fn bases(word: &str) -> Vec<String> {
    let without = |suffixes: [&str; 2]| suffixes.iter().find_map(|end| word.strip_suffix(end));
    let mut bases = Vec::new();
    if let Some(stem) = without(["ies", "ied"]) {
        bases.extend([format!("{stem}y"), format!("{stem}ie")]);
    } else if let Some(stem) = without(["ed", "ing"]).filter(|stem| stem.contains(is_vowel)) {
        bases.push(format!("{stem}e"));
        if !doubles_consonant(stem) {
            bases.push(stem.to_owned());
        }
        if matches!(stem.as_bytes(), [.., before, last] if before == last) {
            bases.push(stem[..stem.len() - 1].to_owned());
        }
    } else if let Some(stem) = word.strip_suffix('s').filter(|stem| !stem.ends_with('s')) {
        bases.push(stem.to_owned());
        let shorter = stem.strip_suffix('e').filter(|stem| takes_es(stem));
        bases.extend(shorter.map(str::to_owned));
    }
    bases
}

fn inflections(base: &str) -> Vec<String> {
    let (stem, last) = base.split_at(base.len() - 1);
    let mut forms = vec![base.to_owned(), format!("{base}s")];
    let mut add = |stem: &str, endings: &[&str]| {
        forms.extend(endings.iter().map(|ending| format!("{stem}{ending}")));
    };
    if last == "e" {
        add(stem, &["ed", "ing"]);
    } else if last == "y" && !stem.ends_with(is_vowel) {
        add(stem, &["ies", "ied", "ying"]);
    } else {
        if takes_es(base) {
            add(base, &["es"]);
        }
        if stem.ends_with(is_vowel) {
            add(&format!("{base}{last}"), &["ed", "ing"]);
        }
        if !doubles_consonant(base) {
            add(base, &["ed", "ing"]);
        }
    }
    forms
}

/// True for a short word such as `tap`, which becomes `tapped`: `taped` is another word.
fn doubles_consonant(word: &str) -> bool {
    let is_vowel = |byte: &u8| is_vowel(char::from(*byte));
    matches!(word.as_bytes(), [first, middle, last]
        if !is_vowel(first) && is_vowel(middle) && !is_vowel(last) && !b"wx".contains(last))
}

fn takes_es(word: &str) -> bool {
    word.ends_with(['s', 'x', 'z', 'h', 'o'])
}

fn is_vowel(letter: char) -> bool {
    "aeiouy".contains(letter)
}
