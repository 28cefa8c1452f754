/** Selects the instance directory when `--instance` is absent. */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { isDenied } from '../common/text/read-file.ts';

type Environment = Readonly<Record<string, string | undefined>>;

export const PRODUCTION_INSTANCE = '/etc/lastmile';

/** For commands that create a development instance, and so must never fall back to production. */
export const developmentInstance = (env: Environment): string => env['LASTMILE_INSTANCE'] ?? '.lastmile';

export function defaultInstance(env: Environment, cwd: string): string {
  const isChosen = env['LASTMILE_INSTANCE'] !== undefined || existsSync(join(cwd, '.lastmile'));
  if (isChosen) return developmentInstance(env);
  const file = join(PRODUCTION_INSTANCE, 'lastmile.yaml');
  return existsSync(file) || isDenied(file) ? PRODUCTION_INSTANCE : developmentInstance(env);
}
