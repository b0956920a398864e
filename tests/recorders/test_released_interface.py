"""The public calls of the Ruby and PHP recorders of release `1bc4ffb` are still accepted."""

import subprocess

import tools
from applications import ROOT

RUBY = """
require "logger"
require "./clients/ruby/lib/tidings"
Tidings.follow("notes", ["tags", Struct.new(:table_name).new("teams")])
Tidings.follow(max_age_s: 60)
abort "a first view" if Tidings.refetch?(Rack::Request.new("REQUEST_METHOD" => "GET"))
Tidings::Script::Helper.instance_method(:tidings_script)
Tidings::Middleware.instance_method(:call)
"""

# Callers can name their arguments, so those names are public too.
PHP = r"""
require 'Illuminate/autoload.php';
$released = [
    'Tidings::follow' => ['tables', 'maxAgeS'],
    'Tidings::isRefetch' => ['request'],
    'Tidings::script' => ['nonce'],
    'TidingsServiceProvider::register' => [],
];
foreach ($released as $name => $parameters) {
    [$class, $function] = explode('::', $name);
    require_once "clients/php/src/$class.php";
    $method = new ReflectionMethod("Tidings\\Laravel\\$class", $function);
    $current = array_slice(array_column($method->getParameters(), 'name'), 0, count($parameters));
    if ($current !== $parameters || $method->getNumberOfRequiredParameters() > 0) {
        throw new Exception("$name has changed");
    }
}
$config = require 'clients/php/config/tidings.php';
foreach (array_diff(['url', 'public_url', 'token', 'timeout_s'], array_keys($config)) as $key) {
    throw new Exception("the setting $key was removed");
}
"""


def test_rails_keeps_its_released_calls():
    subprocess.run([tools.need("rails"), "-e", RUBY], cwd=ROOT, check=True)


def test_laravel_keeps_its_released_calls_and_settings():
    subprocess.run([tools.need("laravel"), "-r", PHP], cwd=ROOT, check=True)
