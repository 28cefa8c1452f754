/** Caches the latest bundles and X.509-SVID from the Workload API. An unusable update keeps the previous value. */

import { IdentityError } from '../../../identity.ts';
import { trustBundleFromPem } from '../../../x509/trust-bundle.ts';
import { RetiredAuthorities } from '../../bundle-rollback.ts';
import { emptyBundle, readSpiffeBundle, type SpiffeBundle } from '../../spiffe-bundle.ts';
import { MAX_BUNDLE_LENGTH, type Update } from '../protocol.ts';

type Domain = { bundle: SpiffeBundle } & Record<Update['stream'], RetiredAuthorities>;

export class AgentCache {
  svid: Update['svid'];
  readonly #domains = new Map<string, Domain>();
  readonly #problems = new Map<Update['stream'], readonly string[]>();

  /** @param before the replaced subscription's cache, whose retired authorities stay retired */
  constructor(trustDomains: readonly string[], before?: AgentCache) {
    for (const name of trustDomains) {
      const fresh = {
        bundle: emptyBundle(name),
        x509: new RetiredAuthorities(),
        jwt: new RetiredAuthorities(),
      };
      this.#domains.set(name, { ...fresh, ...(before === undefined ? {} : before.#domains.get(name)) });
    }
  }

  bundle(trustDomain: string): SpiffeBundle | undefined {
    return this.#domains.get(trustDomain)?.bundle;
  }

  get problems(): readonly string[] {
    return [...new Set([...this.#problems.values()].flat())];
  }

  /** @throws TypeError if the update is malformed */
  take({ stream, bundles, svid, problem }: Update): void {
    const texts = [problem, ...(bundles ?? []), ...(svid === undefined ? [] : [svid.certificate, svid.key])];
    if (!['x509', 'jwt'].includes(stream) || texts.some((text) => typeof text !== 'string'))
      throw new TypeError('malformed update');
    const problems = problem === '' ? [] : [problem.slice(0, 400).replace(/[^ -~]/g, '?')];
    if (svid !== undefined && svid.certificate.length + svid.key.length > MAX_BUNDLE_LENGTH)
      problems.push('the X.509-SVID is too large');
    else this.svid = svid ?? this.svid;
    for (const [i, [name, domain]] of [...this.#domains].entries()) {
      const text = bundles?.[i];
      const report = (why: string) => problems.push(`${name}: ${why}`);
      try {
        if (text !== undefined) domain.bundle = nextBundle(domain, stream, text, report);
      } catch (error) {
        if (!(error instanceof IdentityError)) throw error;
        report(error.message);
      }
    }
    this.#problems.set(stream, problems);
  }
}

function nextBundle(
  { bundle, x509, jwt }: Domain,
  stream: Update['stream'],
  text: string,
  report: (why: string) => void,
): SpiffeBundle {
  if (text.length >= MAX_BUNDLE_LENGTH)
    throw new IdentityError('SVID_UNTRUSTED', 'trust bundle is too large');
  if (stream === 'x509') {
    const roots = text === '' ? [] : trustBundleFromPem(bundle.trustDomain, text).roots;
    return { ...bundle, roots: x509.admit(roots, report) ?? bundle.roots };
  }
  const { trustDomain } = bundle;
  const read = text === '' ? emptyBundle(trustDomain) : readSpiffeBundle(trustDomain, text, 'jwt-svid');
  return {
    ...bundle,
    jwtAuthorities: jwt.admit(read.jwtAuthorities, report) ?? bundle.jwtAuthorities,
    skippedKeys: (read.skippedKeys ?? []).map((line) => `${trustDomain}: ${line}`),
  };
}
