# frozen_string_literal: true

module Tidings
  # Wraps methods of other libraries, and notes those that their installed version lacks.
  module Hooks
    @missing = Concurrent::Set.new

    class << self
      # @return [Set<String>] the methods that could not be wrapped
      attr_reader :missing

      # @param target [Module]
      # @param hook [Module] each of its methods wraps one of the target
      # @return [void]
      def attach(target, hook)
        wrapped = hook.instance_methods + hook.private_instance_methods
        absent = wrapped - target.instance_methods - target.private_instance_methods
        missing.merge(absent.map { |name| "#{target}##{name}" })
        target.prepend(hook) if absent.empty?
      end
    end
  end
end
