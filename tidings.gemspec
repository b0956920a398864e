# frozen_string_literal: true

# This file is at the root so that `gem "tidings", git: URL` finds it.
Gem::Specification.new do |spec|
  spec.name = "tidings"
  spec.version = "0.6.0"
  spec.summary = "Makes the pages of a Rails application live."
  spec.authors = ["The Tidings authors"]
  spec.licenses = ["Apache-2.0", "MIT"]
  spec.required_ruby_version = ">= 3.1"
  spec.require_paths = ["clients/ruby/lib"]
  spec.files = Dir.glob(["clients/ruby/lib/**/*.{js,json,rb}", "LICENSE-*"], base: __dir__)
  spec.add_dependency "activerecord", ">= 6.1"
  spec.add_dependency "railties", ">= 6.1"
end
