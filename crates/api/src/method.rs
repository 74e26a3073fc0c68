//! Converts HTTP methods between the API and `model` types.

use bascule_model::destination::Method;

use crate::v1::HttpMethod;

/// Converts to the model type; `None` if unspecified.
#[must_use]
pub const fn read(method: HttpMethod) -> Option<Method> {
    match method {
        HttpMethod::Unspecified => None,
        HttpMethod::Post => Some(Method::Post),
        HttpMethod::Get => Some(Method::Get),
        HttpMethod::Head => Some(Method::Head),
        HttpMethod::Options => Some(Method::Options),
        HttpMethod::Put => Some(Method::Put),
        HttpMethod::Patch => Some(Method::Patch),
        HttpMethod::Delete => Some(Method::Delete),
    }
}

/// Parses a method name such as `POST`; unknown names become unspecified.
#[must_use]
pub fn shown(word: &str) -> HttpMethod {
    match Method::parse(word) {
        Ok(Method::Post) => HttpMethod::Post,
        Ok(Method::Get) => HttpMethod::Get,
        Ok(Method::Head) => HttpMethod::Head,
        Ok(Method::Options) => HttpMethod::Options,
        Ok(Method::Put) => HttpMethod::Put,
        Ok(Method::Patch) => HttpMethod::Patch,
        Ok(Method::Delete) => HttpMethod::Delete,
        Err(_) => HttpMethod::Unspecified,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn methods_read_back() {
        for method in Method::ALL {
            assert_eq!(read(shown(method.word())), Some(method));
        }
        assert_eq!(read(shown("BREW")), None);
    }
}
