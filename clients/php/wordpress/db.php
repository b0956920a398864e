<?php

/**
 * Plugin Name: Tidings
 * Description: Keeps the site's pages and the lists of wp-admin current.
 *
 * Copy this file to wp-content/db.php, and call Tidings\Live::start() in wp-config.php.
 */

declare(strict_types=1);

use Tidings\Live;

if (!defined('ABSPATH') || !class_exists(Live::class)) {
    return;
}

$wpdb = new class (DB_USER, DB_PASSWORD, DB_NAME, DB_HOST) extends wpdb {
    // Requests keep rewriting these options: WP-Cron's schedule and lock, and a cache of CSS.
    private const UNFOLLOWED = 'cron|_transient_(?:timeout_)?(?:doing_cron|global_styles_[\w-]+)';

    private bool $mayRollBack = false;

    public function query(mixed $query): mixed
    {
        $countBefore = $this->num_queries;
        $result = parent::query($query);
        // A filter can have changed the statement, or dropped it.
        if ($this->num_queries > $countBefore) {
            $sql = (string) $this->last_query;
            $this->mayRollBack = $this->mayRollBack
                || preg_match('~^\s*(?:begin|start|set\b.*\bautocommit)\b~i', $sql);
            // WordPress counts affected rows only if the text begins with one of these verbs.
            $isCounted = is_int($result) && !$this->mayRollBack
                && preg_match('~^\s*(?:delete|insert|replace|update)\s~i', $sql);
            $option = "SELECT option_value FROM \w+ WHERE option_name = '(?:%s)' LIMIT 1";
            if (!preg_match(sprintf("~^$option$~", self::UNFOLLOWED), $sql)) {
                $rows = $isCounted ? $result : null;
                Live::record($this->narrow($sql), null, $rows, 'mysql', $this->isRoutine($sql));
            }
        }
        return $result;
    }

    /** True if WordPress sets or deletes a transient with this statement. */
    public function isRoutine(string $sql): bool
    {
        $name = "'(?:_site)?_transient_[^']*+'";
        $insert = "INSERT INTO `$this->options` \(`option_name`, [^()]+\) VALUES \($name, ";
        $change = "(?:UPDATE|DELETE FROM) `$this->options` .*WHERE `option_name` = $name$";
        return preg_match("~^(?:$insert|$change)~sD", $sql) === 1;
    }

    /** Records the rows that `narrow` omits, once the page asks for one or, with '', for all. */
    public function recordMeta(string $type, int $id, mixed $key): void
    {
        $keys = $this->busyMetaKeys($type);
        if (!$key || in_array($key, $keys, true)) {
            $table = $this->{"{$type}meta"};
            $condition = "{$type}_id = $id AND meta_key IN ('" . implode("', '", $keys) . "')";
            Live::record("SELECT * FROM $table WHERE $condition", driver: 'mysql');
        }
    }

    /** @return list<string> What editing a post or signing in writes, and few pages use. */
    private function busyMetaKeys(string $type): array
    {
        $settings = "{$this->base_prefix}user-settings";
        return $type === 'post' ? ['_edit_lock'] : ['session_tokens', $settings, "$settings-time"];
    }

    /** WordPress loads most options at once, and all metadata of an object. Omits the busy rows. */
    private function narrow(string $sql): string
    {
        $options = '~^SELECT option_name, option_value FROM \w+ WHERE autoload (?:=|IN) ~';
        $meta = '~^SELECT (post|user)_id, meta_key, meta_value FROM \w+ '
            . 'WHERE \1_id IN \([\d,]+\) ORDER BY u?meta_id ASC$~';
        if (preg_match($options, $sql)) {
            $names = "'category_children', 'cron', '_transient_doing_cron'";
            $condition = "option_name NOT IN ($names)";
        } elseif (preg_match($meta, $sql, $match)) {
            $keys = implode("', '", $this->busyMetaKeys($match[1]));
            $condition = "(meta_key IS NULL OR meta_key NOT IN ('$keys'))";
        } else {
            return $sql;
        }
        return preg_replace('~ WHERE ~', " WHERE $condition AND ", $sql, 1);
    }
};

// This filter is the last to see a statement before mysqli does.
add_filter('query', static function (mixed $sql) use ($wpdb): mixed {
    if (is_string($sql) && !$wpdb->isRoutine($sql)) {
        Live::beforeStatement($sql, 'mysql');
    }
    return $sql;
}, PHP_INT_MAX);

// This one precedes `pre_wp_mail`, in which a plugin can send the mail by itself.
add_filter('wp_mail', static function (mixed $mail): mixed {
    Live::beforeMail();
    return $mail;
}, PHP_INT_MIN);

foreach (['post', 'user'] as $type) {
    $recordMeta = static function (mixed $value, mixed $id, mixed $key) use ($wpdb, $type): mixed {
        $wpdb->recordMeta($type, (int) $id, $key);
        return $value;
    };
    add_filter("get_{$type}_metadata", $recordMeta, 10, 3);
}

// Saving any category deletes this option and adds it again, so `narrow` omits it too.
add_filter('pre_option_category_children', static function (mixed $value) use ($wpdb): mixed {
    $sql = "SELECT option_value FROM $wpdb->options WHERE option_name = 'category_children'";
    Live::record($sql, driver: 'mysql');
    return $value;
});

$setUp = static function (string $route, bool $isLive, string $headHook): void {
    Live::nameRoute($route);
    if (apply_filters('tidings_is_live', $isLive && !defined('IFRAME_REQUEST'), $route)) {
        add_action($headHook, static function (): void {
            echo Live::script(user: get_current_user_id() ?: null);
        }, PHP_INT_MIN);
    }
};

add_action('template_redirect', static function () use ($setUp): void {
    $route = match (true) {
        is_front_page() => '/',
        is_singular() => '/single/' . get_post_type(),
        is_search() => '/search',
        default => '/archive',
    };
    $setUp($route, !is_preview() && !is_customize_preview(), 'wp_head');
});

// Any other screen can be an editor, whose request creates a draft or takes a lock.
add_action('current_screen', static function (WP_Screen $screen) use ($setUp): void {
    $lists = ['dashboard', 'edit', 'edit-comments', 'edit-tags', 'users'];
    // A list's search form sends the action -1.
    $isList = in_array($screen->base, $lists, true) && ($_GET['action'] ?? '-1') === '-1';
    $setUp("/wp-admin/$screen->id", $isList, 'admin_enqueue_scripts');
});
