//! Shared code for certificate verifiers that wrap another verifier.

/// Implements the handshake signature methods of a client or server verifier by calling the verifier in `$field`.
macro_rules! delegate_signature_checks {
    ($field:tt) => {
        delegate_signature_checks!($field, verify_tls12_signature);
        delegate_signature_checks!($field, verify_tls13_signature);

        fn supported_verify_schemes(&self) -> Vec<rustls::SignatureScheme> {
            self.$field.supported_verify_schemes()
        }
    };
    ($field:tt, $method:ident) => {
        fn $method(
            &self,
            message: &[u8],
            leaf: &rustls::pki_types::CertificateDer<'_>,
            signed: &rustls::DigitallySignedStruct,
        ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
            self.$field.$method(message, leaf, signed)
        }
    };
}

pub(crate) use delegate_signature_checks;
