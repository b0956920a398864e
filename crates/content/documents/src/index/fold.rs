//! The form in which LOOKUP compares text: without case, accents or differences of Unicode form.

use unicode_normalization::UnicodeNormalization;

/// Folds `text` for comparison: without case, accents, invisible characters or differences of
/// Unicode form.
pub fn fold(text: &str) -> String {
    if text.is_ascii() {
        return text.to_ascii_lowercase();
    }
    let mut folded = String::with_capacity(text.len());
    let letters = text
        .nfkd()
        .filter(|letter| !is_accent(*letter) && !is_invisible(*letter));
    // The detour through upper case equates ß with ss, ς with σ and ı with i.
    let letters = letters
        .flat_map(char::to_lowercase)
        .flat_map(char::to_uppercase)
        .flat_map(char::to_lowercase);
    // Recomposing keeps one Hangul syllable or kana from matching the start of another.
    for letter in letters.nfc() {
        match letter {
            'æ' => folded.push_str("ae"),
            'œ' => folded.push_str("oe"),
            'đ' => folded.push('d'),
            'ħ' => folded.push('h'),
            'ł' => folded.push('l'),
            'ø' => folded.push('o'),
            '’' => folded.push('\''),
            other => folded.push(other),
        }
    }
    folded
}

/// True for Unicode's default ignorable code points: the soft hyphen, zero-width spaces and
/// joiners, direction marks, variation selectors and fillers.
pub const fn is_invisible(character: char) -> bool {
    matches!(
        character,
        '\u{ad}' | '\u{34f}' | '\u{61c}' | '\u{115f}'..='\u{1160}' | '\u{17b4}'..='\u{17b5}'
        | '\u{180b}'..='\u{180f}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}'
        | '\u{2060}'..='\u{206f}' | '\u{3164}' | '\u{fe00}'..='\u{fe0f}' | '\u{feff}' | '\u{ffa0}'
        | '\u{fff0}'..='\u{fff8}' | '\u{1bca0}'..='\u{1bca3}' | '\u{1d173}'..='\u{1d17a}'
        | '\u{e0000}'..='\u{e0fff}'
    )
}

/// True for marks that people omit when they search. Other combining marks, such as Indic vowel
/// signs and Japanese voicing marks, distinguish words.
fn is_accent(mark: char) -> bool {
    let is_combining = || unicode_normalization::char::is_combining_mark(mark);
    match mark {
        // Latin, Greek and Cyrillic diacritics.
        '\u{300}'..='\u{36f}' => true,
        // Hebrew and Arabic vowel points.
        '\u{590}'..='\u{6ff}' => is_combining(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_of_one_word_fold_alike_and_different_words_do_not() {
        for (one, other) in [
            ("Pâté", "PA\u{302}TE\u{301}"),
            ("Pâté", "pate"),
            ("Straße", "STRASSE"),
            ("STRAẞE", "strasse"),
            ("ΟΔΟΣ", "οδός"),
            ("İzmir ılık", "izmir ILIK"),
            ("Łódź Ærø", "lodz aero"),
            ("Ｗｉﬁ", "wifi"),
            ("ｶﾞ", "カ\u{3099}"),
            ("한", "\u{1112}\u{1161}\u{11ab}"),
            ("שָׁלוֹם", "שלום"),
            ("l’eau", "l'eau"),
        ] {
            assert_eq!(fold(one), fold(other));
        }
        for (text, term) in [("한", "하"), ("が", "か"), ("कुल", "कल")] {
            assert!(!fold(text).contains(&fold(term)), "{text}");
        }
    }
}
