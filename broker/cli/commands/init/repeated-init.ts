/** Handles `lastmile init --production` in a directory that is already set up, and may have been edited since. */

import { existsSync } from 'node:fs';
import { isDeepStrictEqual } from 'node:util';
import { readBytesSync, readTextSync } from '../../../common/text/read-file.ts';
import {
  ConfigError,
  type LastmileConfig,
  MAX_CONFIG_BYTES,
  parseConfig,
} from '../../../server/config/config.ts';
import { InitError } from '../../../server/dev/init-error.ts';
import type { Files } from '../../shared/write-files.ts';

export interface InitOutcome {
  /** What the user does next. */
  readonly steps: string;
  readonly changed: boolean;
  readonly warnings?: readonly string[];
}

/** The settings that the options choose. The others may come from the test of the token. */
const CHOICES: Readonly<Record<string, (config: LastmileConfig) => unknown>> = {
  broker: ({ broker }) => broker,
  state: ({ state }) => state,
  listen: ({ listen }) => listen,
  isolation: ({ isolation }) => isolation,
  tokens: ({ tokens: [token] }) => token && [token.module, token.label, token.serial, token.pin, token.role],
};

/** Returns undefined if there is no lastmile.yaml yet. @throws InitError if it belongs to another installation */
export function existingConfig({ file, administrators }: LastmileConfig): LastmileConfig | undefined {
  if (!existsSync(file)) return undefined;
  const existing = parseExisting(file);
  if (existing.profile !== 'production') {
    throw taken(file, 'it is a development instance; choose another directory');
  }
  // An administrator's ID includes the trust domain.
  if (!administrators.every((id) => existing.administrators.includes(id))) {
    throw taken(
      file,
      `its administrators are ${existing.administrators.join(', ')}; name one of them, or choose another directory`,
    );
  }
  return existing;
}

function parseExisting(file: string): LastmileConfig {
  try {
    return parseConfig(readBytesSync(file, MAX_CONFIG_BYTES), { file });
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error;
    throw taken(file, `correct it, or choose another directory\n${error.message}`);
  }
}

function taken(file: string, why: string): InitError {
  return new InitError(
    'NAME_TAKEN',
    `${file} already exists with other content, so nothing was written: ${why}`,
  );
}

/** An edit and a changed option look the same, so the files win, and a warning names what differs. */
export function differenceWarnings(
  existing: LastmileConfig,
  planned: LastmileConfig,
  files: Files = [],
): string[] {
  const settings = Object.entries(CHOICES)
    .filter(([, choice]) => !isDeepStrictEqual(choice(existing), choice(planned)))
    .map(([name]) => `\`${name}\` in ${existing.file}`);
  const edited = files
    .filter(([file]) => file !== planned.policy)
    .filter(([file, text]) => !existsSync(file) || readTextSync(file) !== text)
    .map(([file]) => file);
  const differences = [...settings, ...edited];
  if (differences.length === 0) return [];
  return [
    `these differ from the options, and stay as they are unless you edit them: ${differences.join(', ')}`,
  ];
}

export function alreadySetUp(directory: string): string {
  return `${directory} is already set up, so nothing was changed.`;
}
