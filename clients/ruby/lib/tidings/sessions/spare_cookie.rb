# frozen_string_literal: true

module Tidings
  module Sessions
    # Gives the forms of a refetch a session for their CSRF token, after the earlier one has ended.
    #
    # Replacing the dead cookie could undo a sign-in in another tab. So the new session gets a spare
    # cookie, which counts only while the browser still has the dead one:
    #
    #   the request has                                   the application gets
    #   session=DEAD; session-tidings=DIGEST.NEW          session=NEW
    #   session=LOGIN; session-tidings=DIGEST.NEW         session=LOGIN
    module SpareCookie
      # The key in `env` of the cookie's name, if its response must use the spare.
      NEEDED_FOR = "tidings.spare_cookie"
      SUFFIX = "-tidings"

      class << self
        # Runs before the application.
        #
        # @param env [Hash]
        # @return [void]
        def use(env)
          header = env["HTTP_COOKIE"].to_s.b
          return unless header.include?("#{SUFFIX}=")

          cookies = parse(header)
          env["HTTP_COOKIE"] = header.gsub(/[^;\s][^;]*/) do |pair|
            name, _equals, value = pair.partition("=")
            dead_digest, spare = spare_of(name, cookies)
            dead_digest == digest(value) ? "#{name}=#{spare}" : pair
          end
        end

        # @param line [String] a value of `Set-Cookie`
        # @param env [Hash]
        # @return [String] the one to send
        def substitute(line, env)
          name, _equals, rest = line.partition("=")
          return line unless name == env[NEEDED_FOR]

          cookies = parse(env["HTTP_COOKIE"].to_s.b)
          dead_digest, earlier = spare_of(name, cookies)
          # The dead session can itself have come from a spare cookie.
          dead_digest = digest(cookies[name].to_s) unless earlier && earlier == cookies[name]
          "#{name}#{SUFFIX}=#{dead_digest}.#{rest}"
        end

        private

        def parse(header) = header.scan(/([^;=\s]+)=([^;]*)/).reverse.to_h

        def spare_of(name, cookies) = cookies[name + SUFFIX]&.match(/\A(\h+)\.(.+)/)&.captures

        def digest(value) = Digest::SHA256.hexdigest(value)[0, 16]
      end
    end
  end
end
