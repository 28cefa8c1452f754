/** Checks the advice of `lastmile doctor` with the broker's own configuration rules. */

import type { TokenConfig } from '../../../../hsm-adapters/adapter.ts';
import { configuredPathProblem } from '../../../common/config/file-checks.ts';
import type { Owner } from '../../../common/fs/replace-file.ts';
import { ConfigError, parseConfig } from '../../../server/config/config.ts';

/** The rest of a valid lastmile.yaml. None of these files is read. */
const SURROUNDINGS = `version: 1
profile: development
trust_domain: example.org
trust_bundle: bundle
broker: { certificate: certificate, key: key }
administrators: ["spiffe://example.org/administrator"]
policy: policy
state: state
audit: { directory: audit, origin: example.org/lastmile }
`;

/** `tokens` is that section of lastmile.yaml. It can be valid and still have findings about its files. */
export function checkAdvice(
  tokens: string,
  user?: Owner,
): {
  readonly isValid: boolean;
  readonly findings: string[];
  readonly token?: TokenConfig | undefined;
} {
  try {
    const {
      places,
      isolation,
      tokens: parsed,
    } = parseConfig(Buffer.from(SURROUNDINGS + tokens), { file: '/lastmile.yaml' });
    const settings = { profile: 'production', isolation: { ...isolation, ...(user && { user }) } } as const;
    const problems = places
      .filter(({ yaml }) => yaml[0] === 'tokens')
      .flatMap((place) => configuredPathProblem(place, settings) ?? []);
    return {
      isValid: true,
      token: parsed[0],
      findings: [...new Set(problems)].map((why) => `fix before production: ${why}`),
    };
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error;
    const findings = error.issues.map(({ path, message }) => {
      const hint = path.endsWith('.LD_LIBRARY_PATH') ? `; ${LIBRARY_HINT}` : '';
      return `no configuration is recommended, because the broker refuses ${path}: ${message}${hint}`;
    });
    return { isValid: false, findings };
  }
}

const LIBRARY_HINT = 'list the directory in /etc/ld.so.conf.d, run ldconfig, and test without the variable';
