//! The function signatures that can implement a task.

use std::marker::PhantomData;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::args::Arguments;
use crate::context::Context;
use crate::outcome::{TaskError, TaskResult};

/// A type-erased task function that returns its encoded result.
pub(crate) type Body = Box<dyn Fn(&Context, Arguments) -> TaskResult<Vec<u8>> + Send + Sync>;

/// A function that can implement a task.
///
/// The signature is `fn(&Context) -> TaskResult<R>` or `fn(&Context, A) -> TaskResult<R>`, where the fields of
/// `A` are the task's arguments. Wrap the function in [`Fallible`] if it has another error type.
///
/// With the `tokio` feature, it can also be an `async fn` that takes the [`Context`] by value and has any
/// error type. Its future is dropped if the task is cancelled.
#[diagnostic::on_unimplemented(
    note = "a function that returns anyhow::Result or another error type is registered as `Fallible(function)`",
    note = "an async fn takes `Context` by value and requires the `tokio` feature"
)]
pub trait Handler<Kind>: Send + Sync + 'static {
    #[doc(hidden)]
    fn into_body(self) -> BoxedBody;
}

/// Adapts a task function that returns `anyhow::Result`, a boxed error or any other error type.
///
/// If [`Handler`] accepted these directly, Rust could not infer the error type of `|_: &Context| Ok(())`.
pub struct Fallible<F>(pub F);

#[doc(hidden)]
pub struct BoxedBody(pub(crate) Body);

#[doc(hidden)]
pub struct Plain<R>(std::marker::PhantomData<R>);

#[doc(hidden)]
pub struct WithArguments<A, R>(std::marker::PhantomData<(A, R)>);

#[doc(hidden)]
pub struct Adapted<Signature>(PhantomData<Signature>);

fn erase<A: DeserializeOwned, R: Serialize, E: Into<TaskError>>(
    function: impl Fn(&Context, A) -> Result<R, E> + Send + Sync + 'static,
) -> BoxedBody {
    BoxedBody(Box::new(move |context, arguments| {
        let arguments =
            A::deserialize(arguments).map_err(|error| format!("invalid task arguments: {error}"))?;
        Ok(crate::ser::to_bytes(&function(context, arguments).map_err(Into::<TaskError>::into)?)?)
    }))
}

impl<F, R: Serialize> Handler<Plain<R>> for F
where
    F: Fn(&Context) -> TaskResult<R> + Send + Sync + 'static,
{
    fn into_body(self) -> BoxedBody {
        erase(move |context, ()| self(context))
    }
}

impl<F, A: DeserializeOwned, R: Serialize> Handler<WithArguments<A, R>> for F
where
    F: Fn(&Context, A) -> TaskResult<R> + Send + Sync + 'static,
{
    fn into_body(self) -> BoxedBody {
        erase(self)
    }
}

impl<F, R: Serialize, E: Into<TaskError>> Handler<Adapted<(R, E)>> for Fallible<F>
where
    F: Fn(&Context) -> Result<R, E> + Send + Sync + 'static,
{
    fn into_body(self) -> BoxedBody {
        erase(move |context, ()| self.0(context))
    }
}

impl<F, A: DeserializeOwned, R: Serialize, E: Into<TaskError>> Handler<Adapted<(A, R, E)>> for Fallible<F>
where
    F: Fn(&Context, A) -> Result<R, E> + Send + Sync + 'static,
{
    fn into_body(self) -> BoxedBody {
        erase(self.0)
    }
}

#[cfg(feature = "tokio")]
mod asynchronous {
    use std::future::Future;

    use super::*;
    use crate::cancel::POLL_INTERVAL;

    impl<F, T, R: Serialize, E: Into<TaskError>> Handler<Adapted<fn() -> (T, R, E)>> for F
    where
        F: Fn(Context) -> T + Send + Sync + 'static,
        T: Future<Output = Result<R, E>>,
    {
        fn into_body(self) -> BoxedBody {
            erase(move |context, ()| block_on(context, || self(context.clone())))
        }
    }

    impl<F, T, A, R: Serialize, E: Into<TaskError>> Handler<Adapted<fn(A) -> (T, R, E)>> for F
    where
        F: Fn(Context, A) -> T + Send + Sync + 'static,
        T: Future<Output = Result<R, E>>,
        A: DeserializeOwned,
    {
        fn into_body(self) -> BoxedBody {
            erase(move |context, arguments| block_on(context, || self(context.clone(), arguments)))
        }
    }

    fn block_on<T, R, E: Into<TaskError>>(context: &Context, start: impl FnOnce() -> T) -> TaskResult<R>
    where
        T: Future<Output = Result<R, E>>,
    {
        let until_cancelled = async {
            let mut future = std::pin::pin!(start());
            loop {
                match tokio::time::timeout(POLL_INTERVAL, &mut future).await {
                    Ok(result) => return result.map_err(Into::<TaskError>::into),
                    Err(_) => context.cancellation().check()?,
                }
            }
        };
        match tokio::runtime::Handle::try_current() {
            // The program has its own runtime, as with #[tokio::main].
            Ok(runtime) => tokio::task::block_in_place(|| runtime.block_on(until_cancelled)),
            Err(_) => tokio::runtime::Runtime::new()?.block_on(until_cancelled),
        }
    }
}
