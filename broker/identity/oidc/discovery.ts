/** Finds an issuer's JWK Set in its OpenID discovery document (OpenID Connect Discovery 1.0, section 4). */

import { readJsonDocument } from '../jwt/jwks.ts';

/** Throws if the document is for another issuer, or `jwks_uri` is missing or less secure than the issuer's URL. */
export function readJwksUri(bytes: Uint8Array, expectedIssuer: string): URL {
  const { issuer, jwks_uri: uri } = readJsonDocument(bytes, 'the document', 'the metadata');
  if (issuer !== expectedIssuer) {
    const found = JSON.stringify(issuer ?? null)
      .slice(0, 200)
      .replace(/[^ -~]/g, '?');
    throw new Error(`the document has the \`issuer\` ${found}, not "${expectedIssuer}"`);
  }
  const url = typeof uri === 'string' ? URL.parse(uri) : null;
  if (url === null || !['https:', new URL(expectedIssuer).protocol].includes(url.protocol))
    throw new Error('the document has no `jwks_uri` that begins with https://');
  return url;
}
