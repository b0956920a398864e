//! Judges the calls of a statement by their names. It works on tokens, and so also for SQL that the
//! parser lacks.
//!
//! A stored function can read any table, even if it is declared `DETERMINISTIC NO SQL`, and our
//! user may not be able to list it. So every name that is not listed here is opaque.

use database::{Call, Dialect, Type, Volatility};
use sqlparser::tokenizer::Token;

use super::EXECUTABLE_COMMENT;
use crate::text::Text;

pub(crate) const AGGREGATES: &str = "avg|bit_and|bit_or|bit_xor|count|group_concat|json_arrayagg|\
    json_objectagg|max|min|st_collect|std|stddev|stddev_pop|stddev_samp|sum|var_pop|var_samp|\
    variance";

const NUMERIC: &str = "abs|acos|ascii|asin|atan|atan2|bit_count|bit_length|ceil|ceiling|\
    char_length|character_length|cos|cot|crc32|cume_dist|datediff|day|dayofmonth|dayofweek|\
    dayofyear|degrees|dense_rank|exp|extract|field|find_in_set|floor|hour|inet_aton|instr|is_ipv4|\
    is_ipv4_compat|is_ipv4_mapped|is_ipv6|is_uuid|isnull|json_contains|json_contains_path|\
    json_depth|json_exists|json_length|json_overlaps|json_valid|length|ln|locate|log|log10|log2|\
    mbrcontains|mbrdisjoint|mbrintersects|mbroverlaps|mbrtouches|mbrwithin|median|microsecond|\
    minute|mod|month|ntile|octet_length|ord|percent_rank|period_add|period_diff|pi|position|pow|\
    power|quarter|radians|rank|regexp_instr|regexp_like|round|row_number|second|sign|sin|sqrt|\
    st_area|st_contains|st_crosses|st_dimension|st_disjoint|st_distance|st_distance_sphere|\
    st_equals|st_intersects|st_isclosed|st_isempty|st_issimple|st_latitude|st_length|st_longitude|\
    st_numgeometries|st_numinteriorrings|st_numpoints|st_overlaps|st_srid|st_touches|st_within|\
    st_x|st_y|strcmp|tan|time_to_sec|timestampdiff|to_days|to_seconds|truncate|uncompressed_length|\
    unix_timestamp|week|weekday|weekofyear|year|yearweek";

const TEMPORAL: &str = "adddate|addtime|convert_tz|date|date_add|date_sub|from_days|from_unixtime|\
    last_day|makedate|maketime|sec_to_time|str_to_date|subdate|subtime|time|timediff|timestamp|\
    timestampadd";

const OTHER: &str = "any_value|bin|bin_to_uuid|cast|char|chr|coalesce|compress|concat|concat_ws|\
    conv|convert|date_format|dayname|elt|export_set|extractvalue|first_value|format|from_base64|\
    get_format|greatest|grouping|hex|if|ifnull|inet6_aton|inet6_ntoa|inet_ntoa|insert|json_array|\
    json_array_append|json_array_insert|json_compact|json_extract|json_insert|json_keys|json_merge|\
    json_merge_patch|json_merge_preserve|json_object|json_pretty|json_query|json_quote|json_remove|\
    json_replace|json_search|json_set|json_table|json_type|json_unquote|json_value|lag|last_value|\
    lcase|lead|least|left|linestring|lower|lpad|ltrim|make_set|md5|mid|monthname|multilinestring|\
    multipoint|multipolygon|natural_sort_key|nth_value|nullif|oct|point|polygon|quote|\
    regexp_replace|regexp_substr|repeat|replace|reverse|right|rpad|rtrim|sha|sha1|sha2|soundex|\
    space|st_asbinary|st_asgeojson|st_astext|st_aswkb|st_aswkt|st_buffer|st_centroid|st_convexhull|\
    st_difference|st_endpoint|st_envelope|st_exteriorring|st_geometryn|st_geometrytype|\
    st_geomfromgeojson|st_geomfromtext|st_geomfromwkb|st_intersection|st_linefromtext|\
    st_pointfromtext|st_pointfromwkb|st_pointn|st_polyfromtext|st_startpoint|st_symdifference|\
    st_union|substr|substring|substring_index|time_format|to_base64|trim|ucase|uncompress|unhex|\
    updatexml|upper|uuid_to_bin|weight_string";

const CLOCK: &str = "curdate|curtime|now|sysdate";

/// These need no brackets.
const CLOCK_WORDS: &str = "current_date|current_time|current_timestamp|localtime|localtimestamp|\
    utc_date|utc_time|utc_timestamp";

/// These depend on chance or on the session, or have an effect.
const UNPREDICTABLE: &str = "aes_decrypt|aes_encrypt|benchmark|charset|coercibility|collation|\
    connection_id|current_role|current_user|database|default|found_rows|get_lock|is_free_lock|\
    is_used_lock|last_insert_id|lastval|load_file|nextval|rand|random_bytes|release_all_locks|\
    release_lock|row_count|schema|session_user|setval|sleep|sys_guid|system_user|user|uuid|\
    uuid_short|version";

/// The keywords that a bracket can follow.
const KEYWORDS: &str = "against|all|and|any|as|between|binary|both|by|case|columns|datetime|\
    decimal|distinct|distinctrow|div|else|escape|except|exists|from|having|in|index|intersect|\
    interval|join|key|lateral|leading|like|match|not|of|on|or|over|partition|regexp|returning|\
    rlike|row|select|some|sql_calc_found_rows|sql_no_cache|straight_join|then|trailing|union|\
    using|value|values|varchar|when|where|xor";

/// The calls in `text` whose results depend on more than their arguments.
pub(crate) fn calls(text: &Text) -> impl Iterator<Item = Call> {
    (0..text.len()).filter_map(|position| {
        let Token::Word(word) = text.token(position) else {
            return None;
        };
        let function = word.value.to_lowercase();
        let is = |names: &str| !text.follows(position, ".") && is_among(&function, names);
        let volatility = if text.is_keyword(position, CLOCK_WORDS) {
            Volatility::Clock
        } else if !is_called(text, position) {
            return None;
        } else if is(CLOCK) || text.is(position, "unix_timestamp ( )") {
            Volatility::Clock
        } else if is(UNPREDICTABLE) {
            Volatility::Unpredictable
        } else if [AGGREGATES, NUMERIC, TEMPORAL, OTHER].into_iter().any(is)
            || text.is_keyword(position, KEYWORDS)
            || text.follows(position, "as")
        {
            return None;
        } else {
            Volatility::UnknownTables
        };
        Some(Call {
            function,
            view: None,
            volatility,
        })
    })
}

/// False for a name before its list of columns, as in `INSERT INTO t (a)` or `WITH t (a) AS (…)`.
fn is_called(text: &Text, position: usize) -> bool {
    let start = position - 2 * usize::from(text.follows(position, "* ."));
    text.is(position + 1, "(")
        && !text.follows(start, "ignore|insert|into|replace|)")
        && !(text.follows(start, "with|recursive|,")
            && text.is(text.level_end(position + 2), ") as ("))
}

/// Refuses a SELECT that we must not run, or whose rows do not show all that it depends on.
pub(crate) fn check_select(text: &Text) -> Result<(), &'static str> {
    for (position, lexeme) in text.lexemes.iter().enumerate() {
        let is = |pattern| text.is_keyword(position, pattern);
        if lexeme.token == EXECUTABLE_COMMENT {
            return Err("it has an executable comment");
        } else if lexeme.spelling.starts_with('@') {
            return Err("it uses a variable");
        } else if is("against (") && text.follows(position, ")") {
            return Err("a full-text search depends on all rows of its table");
        } else if is("_binary") {
            return Err("it has a binary string that is not ASCII");
        } else if is("by") && text.input(position + 1).is_some() {
            // A driver that writes values into the text makes it the number of a column.
            return Err("it sorts or groups by a parameter");
        }
    }
    Ok(())
}

/// True if the token at `position` has the server count the rows for a later `FOUND_ROWS()`.
pub(crate) fn counts_found_rows(text: &Text, position: usize) -> bool {
    match text.dialect {
        Dialect::Mysql => text.is_keyword(position, "sql_calc_found_rows"),
        Dialect::Postgres | Dialect::Sqlite => false,
    }
}

/// The kind of a built-in function's result. Any other than a number or a time can be text.
pub(crate) fn result_kind(function: &str) -> Type {
    if is_among(function, NUMERIC) {
        Type::Float
    } else if is_among(function, TEMPORAL) || reads_clock(function) {
        Type::Time
    } else {
        Type::Text
    }
}

/// True if the result of `function` depends on the session's time zone.
pub(crate) fn uses_time_zone(function: &str) -> bool {
    reads_clock(function) && !function.starts_with("utc_")
        || is_among(function, "from_unixtime|unix_timestamp")
}

fn reads_clock(function: &str) -> bool {
    is_among(function, CLOCK) || is_among(function, CLOCK_WORDS)
}

pub(super) fn is_among(function: &str, names: &str) -> bool {
    names.split('|').any(|name| name == function)
}
