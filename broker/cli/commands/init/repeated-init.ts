/** Handles `lastmile init --production` in a directory that is already set up, and may have been edited since. */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type { TokenConfig } from '../../../../hsm-adapters/adapter.ts';
import { readBytesSync, readTextSync } from '../../../common/text/read-file.ts';
import {
  ConfigError,
  type LastmileConfig,
  MAX_CONFIG_BYTES,
  parseConfig,
} from '../../../server/config/config.ts';
import { InitError } from '../../../server/instance/init-error.ts';
import type { Files } from '../../shared/write-files.ts';
import { PUBLISHED_PORT } from './container.ts';
import type { Platform } from './platform.ts';

export interface InitOutcome {
  /** What the user does next. */
  readonly steps: string;
  readonly changed: boolean;
  readonly warnings?: readonly string[];
  /** Set by a repeated run: the attribute names of the options that the instance already matches. */
  readonly applied?: readonly string[];
}

interface Plan {
  readonly config: LastmileConfig;
  readonly files: Files;
  readonly platform: Platform;
}

type Check = (existing: LastmileConfig, plan: Plan) => boolean;

function same(choice: (config: LastmileConfig) => unknown): Check {
  return (existing, { config }) => isDeepStrictEqual(choice(existing), choice(config));
}

function sameInToken(setting: keyof TokenConfig): Check {
  return same(({ tokens: [token] }) => token?.[setting]);
}

/** The test of the token may have added items. */
function keptInToken(items: (token: TokenConfig) => readonly string[]): Check {
  return (existing, { config }) => {
    const present = existing.tokens.slice(0, 1).flatMap(items);
    return config.tokens.flatMap(items).every((item) => present.includes(item));
  };
}

/** For settings in the platform's files: each planned line that matches must be in its file. */
function sameLines(pattern: RegExp): Check {
  return (_, { files }) =>
    files.every(([file, text]) => {
      const wanted = text.split('\n').filter((line) => pattern.test(line));
      if (wanted.length === 0) return true;
      const present = existsSync(file) ? readTextSync(file).split('\n') : [];
      return wanted.every((line) => present.includes(line));
    });
}

/** A container's own addresses are fixed, and its script publishes them. */
function sameListener(name: 'workloads' | 'control' | 'metrics'): Check {
  return (...both) => same(({ listen }) => listen[name])(...both) && sameLines(PUBLISHED_PORT)(...both);
}

/** Tells whether the instance already has what an option asks for. An option without a check counts as not applied. */
const CHECKS: Readonly<Record<string, Check>> = {
  // `existingConfig` has checked it.
  administrator: () => true,
  for: hasPlatform,
  ownCa: same(({ broker }) => broker),
  image: sameLines(/^\s*"\$@" |\b(image|newName|newTag|digest):/),
  device: sameLines(/^DeviceAllow=/),
  user: (...both) => same(({ isolation }) => isolation)(...both) && sameLines(/runAsUser/)(...both),
  brokerId: sameLines(/"brokerId"/),
  certificate: same(({ broker }) => broker.certificate),
  privateKey: same(({ broker }) => broker.key),
  trustBundle: (...both) => !isOverlay(both[1]) && same(({ trustBundle }) => trustBundle)(...both),
  data: same(({ state }) => state),
  listen: sameListener('workloads'),
  workloadsPort: sameListener('workloads'),
  controlPort: sameListener('control'),
  metricsPort: sameListener('metrics'),
  module: sameInToken('module'),
  profile: sameInToken('profile'),
  label: sameInToken('label'),
  serial: sameInToken('serial'),
  identity: sameInToken('identity'),
  sessions: sameInToken('sessions'),
  overrides: sameInToken('overrides'),
  moduleDirectory: sameInToken('directory'),
  login: same(({ tokens: [token] }) => [token?.role, token?.pin.kind === 'none']),
  pinFile: (...both) => !isOverlay(both[1]) && sameInToken('pin')(...both),
  env: keptInToken(({ environment }) => Object.entries(environment).map((pair) => pair.join('='))),
  group: keptInToken(({ groups }) => groups),
};

/** A run without --for also writes the systemd drop-in, but no metrics listener. */
function hasPlatform({ listen }: LastmileConfig, { config, platform }: Plan): boolean {
  if (config.listen.metrics !== undefined && listen.metrics === undefined) return false;
  return Object.keys(platform.files).every((name) => existsSync(join(config.directory, name)));
}

/** An overlay holds copies of the files that the options name, under fixed paths. */
function isOverlay({ platform }: Plan): boolean {
  return 'kustomization.yaml' in platform.files;
}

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

/** An edit and a changed option look the same, so the files win, and the caller names the other options. */
export function appliedOptions(existing: LastmileConfig, plan: Plan): string[] {
  return Object.entries(CHECKS)
    .filter(([, check]) => check(existing, plan))
    .map(([name]) => name);
}

export function alreadySetUp(directory: string): string {
  return `${directory} is already set up, so nothing was changed.`;
}
