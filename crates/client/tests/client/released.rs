//! Programs written against a release of `tidings-client` still compile.
//!
//! `testdata/released.in` lists each released item of this crate, and the types of other crates of
//! ours that those expose. A line stops compiling if its item is removed or changed. At a release,
//! add lines for the new items, and keep the others.
//!
//! `Graph::around` and the traits of `views` are left out, because only our own crates use them.

#![allow(
    dead_code,
    unused_imports,
    clippy::type_complexity,
    reason = "the items are only compiled"
)]

use std::marker::PhantomData;

/// What an `async fn` returns, if a task can await it.
trait Async<T>: Future<Output = T> + Send {}

impl<F: Future + Send> Async<F::Output> for F {}

fn any<T>() -> T {
    unreachable!()
}

/// Compiles only for a `T` itself, while an argument could also be coerced to one.
fn type_of<T>(_: &T) -> PhantomData<T> {
    PhantomData
}

/// The function accepts these arguments, and returns this type. In each macro, `where` is followed
/// by the generic parameters.
macro_rules! function {
    ($($keyword:ident)+: $($path:ident)::+($($name:ident: $input:ty),*) $(-> $output:ty)?
        $(where [$($generics:tt)*])?) => {
        const _: () = {
            $($keyword)+ check<$($($generics)*)?>($($name: $input),*) $(-> $output)? {
                $($path)::+($($name),*)
            }
        };
    };
}

/// The struct has at least these fields.
macro_rules! fields {
    ($type:ty { $($name:tt: $field:ty),* } $(where [$($generics:tt)*])?) => {
        const _: () = {
            fn check<$($($generics)*)?>(value: &$type) {
                $(let _: PhantomData<$field> = type_of(&value.$name);)*
            }
        };
    };
}

/// The struct has exactly these fields, because a program can write it as a literal.
macro_rules! literal {
    ($($type:ident)::+ { $($name:tt: $field:ty),* }) => {
        fields!($($type)::+ { $($name: $field),* });
        const _: fn() -> $($type)::+ = || $($type)::+ { $($name: any()),* };
    };
}

/// The enum has at least these variants.
macro_rules! variants {
    ($type:ty { $($name:ident $(($($item:ty),*))? $({ $($key:ident: $field:ty),* })?),* }
        $(where [$($generics:tt)*])?) => {
        const _: () = {
            trait Check {
                fn check();
            }
            impl<$($($generics)*)?> Check for $type {
                fn check() {
                    $(let _: Self = Self::$name $(($(any::<$item>()),*))?
                        $({ $($key: any::<$field>()),* })?;)*
                }
            }
        };
    };
}

/// The type implements at least these traits.
macro_rules! traits {
    ($type:ty: [$($bounds:tt)*] $(where [$($generics:tt)*])?) => {
        const _: () = {
            fn check<$($($generics)*)?>(value: $type) -> impl $($bounds)* {
                value
            }
        };
    };
}

include!("../../testdata/released.in");
