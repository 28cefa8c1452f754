/** The smallest lastmile.yaml but for its tokens. Nine lines: tests name the lines after them by number. */
export const SMALLEST_CONFIG = `version: 1
profile: development
trust_domain: example.org
trust_bundle: bundle.pem
broker: { certificate: broker.pem, key: broker.key }
administrators: ["spiffe://example.org/operator/alice"]
policy: policy.yaml
state: state
audit: { directory: audit, origin: example.org/lastmile }
`;
