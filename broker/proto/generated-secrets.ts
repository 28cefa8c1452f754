/** Names the KeyUse methods whose response is a new secret, for the broker and its clients. */

/**
 * A secret is handed out once, so each retry of these methods gets a new one and is charged. The broker ignores their
 * `request_id`. Clients send none.
 */
export const GENERATES_SECRET: ReadonlySet<string> = new Set(['GenerateDataKey', 'GenerateRandom']);
