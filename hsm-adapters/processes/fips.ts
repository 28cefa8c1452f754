/** Passes Node's FIPS mode on to child processes, which inherit neither options nor environment. */

import { getFips } from 'node:crypto';
import { resolve } from 'node:path';

interface FipsSettings {
  readonly flags: readonly string[];
  readonly env: Readonly<Record<string, string>>;
}

/**
 * With `--force-fips`, a child that cannot load the provider does not start. The configuration goes in an option,
 * because a vendor's module with its own OpenSSL would also read `OPENSSL_CONF`.
 */
export function fipsSettings(
  { execArgv, env }: Pick<NodeJS.Process, 'execArgv' | 'env'> = process,
  isFips: boolean = getFips() === 1,
): FipsSettings {
  if (!isFips) return { flags: [], env: {} };
  const options = [...(env['NODE_OPTIONS'] ?? '').split(/\s+/), ...execArgv].flatMap((option) =>
    option.split(/(?<=^--openssl-config)=/),
  );
  const at = options.lastIndexOf('--openssl-config');
  const config = at === -1 ? env['OPENSSL_CONF'] : options[at + 1];
  const flags = ['--force-fips', ...options.filter((option) => option === '--openssl-shared-config')];
  if (config) flags.push(`--openssl-config=${resolve(config)}`);
  const { OPENSSL_MODULES } = env;
  return { flags, env: OPENSSL_MODULES === undefined ? {} : { OPENSSL_MODULES } };
}
