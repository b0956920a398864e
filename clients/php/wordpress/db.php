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
            Live::record($sql, rows: $isCounted ? $result : null, driver: 'mysql');
        }
        return $result;
    }
};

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
