/** `lastmile config check`: the checks of a start that need neither state nor log nor a token. */

import { loadConfig } from '../../config/config.ts';
import { missingFilesOf } from '../../config/files.ts';
import { TlsInForce } from '../../in-force/tls-in-force.ts';

/** @throws ConfigError, TlsError */
export async function checkConfig(file: string): Promise<{ sha256: string; warnings: readonly string[] }> {
  const config = loadConfig(file);
  const tls = await TlsInForce.open({ config, isOffline: true, log: () => undefined });
  return { sha256: config.sha256, warnings: [...tls.warnings(), ...config.tokens.flatMap(missingFilesOf)] };
}
