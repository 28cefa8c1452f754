/** `IssuerReloader` with the verifier's code in this process, JWKS URLs answered from memory, and a clock of the test's. */

import { Failure } from '../../../broker/common/errors/failure.ts';
import { readSpiffeBundle } from '../../../broker/identity/bundles/spiffe-bundle.ts';
import { appraiseJwt } from '../../../broker/identity/verifier/child/appraise-jwt.ts';
import { parseVerifierResponse } from '../../../broker/identity/verifier/parent/responses.ts';
import type { Authority, VerifierResponse } from '../../../broker/identity/verifier/protocol.ts';
import { parseConfig } from '../../../broker/server/config/config.ts';
import { IssuerReloader } from '../../../broker/server/reload/issuer-reloader.ts';
import { FakeClock } from '../audit/fake-clock.ts';
import { SMALLEST_CONFIG } from '../instance/smallest-config.ts';
import { AUDIENCE, FakeIssuer } from './issuers.ts';

export const github = new FakeIssuer('github', 'RS256');
export const gitlab = new FakeIssuer('gitlab');
export const kubelet = new FakeIssuer('kubernetes');
export const people = new FakeIssuer('people');
export const spire = new FakeIssuer('jwt-svid');

type Settings = Partial<Record<FakeIssuer['name'], object>>;

export function configWith(settings: Settings = {}, more: object = {}) {
  const issuers = [github, gitlab, kubelet, people].map((one) =>
    one.settings({ jwks_file: undefined, jwks_url: `https://${one.name}/`, ...settings[one.name] }),
  );
  const text = `${SMALLEST_CONFIG}tokens: [{ name: a, module: /m.so, label: a, pin: { file: pin } }]
attestation: ${JSON.stringify({ audience: AUDIENCE, jwt_svid: true, issuers, ...more })}`;
  return parseConfig(Buffer.from(text), { file: '/nowhere/lastmile.yaml' });
}

/** `tamper` simulates a compromised verifier. `'process'` runs the real one. */
export async function openIssuers(
  settings: Settings = {},
  tamper: 'process' | ((answer: VerifierResponse) => object) = (answer) => answer,
) {
  /** By host. */
  const served = new Map<string, string | Promise<string>>(
    [github, gitlab, kubelet, people].map(({ name, jwks }) => [name, jwks]),
  );
  const fetched: string[] = [];
  /** The options of the last fetch of each URL. */
  const requests = new Map<string, object>();
  const lines: string[] = [];
  const clock = new FakeClock();
  let authorities: readonly Authority[] = [];
  let follower = (): unknown => undefined;
  const tls = {
    bundles: [readSpiffeBundle('example.org', spire.jwks)],
    follow(next: (change: never) => unknown) {
      follower = next as () => unknown;
      return () => undefined;
    },
    missedJwtKey: async (_trustDomain: string): Promise<void> => undefined,
    fetcher: {
      async fetch(url: string, options: object) {
        fetched.push(url);
        requests.set(url, options);
        return Buffer.from(
          await (served.get(new URL(url).host) ?? Promise.reject(new Error('ECONNREFUSED'))),
        );
      },
    },
  };
  const reloader = await IssuerReloader.open({
    config: configWith(settings),
    tls,
    log: (_level, message) => lines.push(message),
    timers: clock,
    ...(tamper !== 'process' && {
      verifier: {
        status: undefined,
        async trust(next) {
          authorities = structuredClone(next);
        },
        ask: async (question) =>
          parseVerifierResponse(
            Buffer.from(JSON.stringify(tamper(await appraiseJwt(question, authorities)))),
          ),
      },
    }),
  });
  fetched.length = 0;
  return {
    reloader,
    appraiser: reloader.appraiser,
    served,
    fetched,
    requests,
    tls,
    lines,
    clock,
    /** JWK Sets by trust domain. */
    setBundles(bundles: Record<string, string>) {
      tls.bundles = Object.entries(bundles).map(([name, jwks]) => readSpiffeBundle(name, jwks));
      follower();
    },
    [Symbol.asyncDispose]: () => reloader.close(),
  };
}

/** `accepted`, or `REASON: message`. */
export function outcome(appraisal: Promise<unknown>): Promise<string> {
  return appraisal.then(
    () => 'accepted',
    (error: unknown) =>
      error instanceof Failure ? `${error.reason}: ${error.message}` : Promise.reject(error),
  );
}
