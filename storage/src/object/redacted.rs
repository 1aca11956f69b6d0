//! Masks the URLs in the errors of `object_store`, which can have a SAS token or the password of an endpoint.

use object_store::Error;
use pharos_model::causes::with_causes;
use pharos_model::redact;

/// Returns an error of the same kind whose causes have no credentials.
pub(super) fn redacted(mut error: Error) -> Error {
    if let Error::Generic { source, .. }
    | Error::NotFound { source, .. }
    | Error::NotSupported { source }
    | Error::AlreadyExists { source, .. }
    | Error::Precondition { source, .. }
    | Error::NotModified { source, .. }
    | Error::PermissionDenied { source, .. }
    | Error::Unauthenticated { source, .. } = &mut error
    {
        let text = with_causes(&**source);
        let masked = redact::urls_in(&text);
        if masked != text {
            *source = masked.into_owned().into();
        }
    }
    error
}
