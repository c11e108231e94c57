//! A call without its type, so that the cache is compiled once.

use agent_backend::views::HealthQuery;
use agent_backend::{Backend, Call, Error, ReadOptions, Reply};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use shared_acl::{Authorizer, ReadFilter};

use crate::{Answer, ConditionalRead};

type Reading<'a> = BoxFuture<'a, Result<Reply<Answer>, Error>>;

pub(crate) trait Source: Send + Sync {
    fn ask<'a>(&'a self, backend: &'a Backend, read: ConditionalRead<'a>, options: ReadOptions) -> Reading<'a>;
    fn health_query(&self) -> Option<HealthQuery>;
    /// Whether a token may read all rows of an answer.
    fn may_show(&self, answer: &Answer, token: &Authorizer) -> bool;
    fn to_boxed(&self) -> Box<dyn Source>;
}

impl<C: Call> Source for C {
    fn ask<'a>(&'a self, backend: &'a Backend, read: ConditionalRead<'a>, options: ReadOptions) -> Reading<'a> {
        Box::pin(async move {
            let reply = backend.call_lazy(self, options, read.reuse()).await?;
            read.complete(reply).boxed().await
        })
    }

    fn health_query(&self) -> Option<HealthQuery> {
        self.to_health_query()
    }

    fn may_show(&self, answer: &Answer, token: &Authorizer) -> bool {
        answer.decode().is_ok_and(|reply| self.is_readable(&reply, &ReadFilter::new(token)))
    }

    fn to_boxed(&self) -> Box<dyn Source> {
        Box::new(self.clone())
    }
}
