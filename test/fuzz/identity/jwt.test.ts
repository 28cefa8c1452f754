// @module-tag heavy

/** Fuzzes JWTs and JWK Sets, signed or not. Every input yields a result or a typed refusal. */

import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { readJwks } from '../../../broker/identity/jwt/jwks.ts';
import {
  github,
  gitlab,
  kubelet,
  openIssuers,
  outcome,
  people,
  spire,
} from '../../fakes/identity/issuers-fixture.ts';

const { appraiser } = await openIssuers();
const runs = { numRuns: 1000 };
const issuers = fc.constantFrom(gitlab, kubelet, people, spire);
const value = fc.oneof(
  fc.jsonValue({ maxDepth: 2 }),
  fc.base64String(),
  fc.constantFrom(undefined, 'RSA', 'OKP', 'P-384', '\ud800', { sub: 'x', act: 1 }),
);
const members = (names: string, maxKeys: number) =>
  fc.dictionary(fc.constantFrom(...names.split(' ')), value, { maxKeys });

test('rejects every mutated JWT', () =>
  fc.assert(
    fc.property(
      issuers,
      fc.nat(),
      fc.nat(4),
      fc.string({ maxLength: 4 }),
      async (issuer, place, cut, put) => {
        const jwt = issuer.mint();
        const at = place % (jwt.length + 1);
        const changed = jwt.slice(0, at) + put + jwt.slice(at + cut);
        expect(await outcome(issuer.showTo(appraiser, changed))).toMatch(
          changed === jwt ? /^accepted/ : /^EVIDENCE_(INVALID|UNTRUSTED)/,
        );
      },
    ),
    runs,
  ));

test('accepts or cleanly rejects signed claims and headers of any type', () =>
  fc.assert(
    fc.property(
      issuers,
      members(
        'iss sub aud exp nbf iat cnf act may_act kubernetes.io project_id namespace_id ref __proto__',
        2,
      ),
      members('alg kid typ x5t', 1),
      async (issuer, claims, header) => {
        expect(await outcome(issuer.showTo(appraiser, issuer.mint(claims, { header })))).toMatch(
          /^(accepted|EVIDENCE_)/,
        );
      },
    ),
    runs,
  ));

test('a malformed JWK does not invalidate the other keys in the set', () =>
  fc.assert(
    fc.property(
      fc.constantFrom(github.jwk, gitlab.jwk),
      members('kty crv x y n e d kid alg use key_ops', 3),
      (jwk, broken) => {
        const text = JSON.stringify({ keys: [{ ...jwk, ...broken }, people.jwk] });
        // These make the whole document invalid as strict JSON.
        fc.pre(!/__proto__|\\ud800/.test(text));
        expect(readJwks(Buffer.from(text)).at(-1)?.kid).toBe(people.jwk.kid);
      },
    ),
    runs,
  ));
