//! Plans declared SQL: parameters, policies, predicates and dependencies.
