/** Defines the settings that `keys create` chooses and a rotation changes, and reports where the key was placed. */

import { lastmile } from '../../../base/command-hint.ts';
import { WITH_KEY_CHANGES } from '../../../base/methods.ts';
import type { KeyVersion__Output } from '../../../proto/gen/lastmile/v1/KeyVersion.ts';
import type { RotateKeyRequest } from '../../../proto/gen/lastmile/v1/RotateKeyRequest.ts';
import { collect, positiveInteger } from '../../input/arguments.ts';
import type { CliContext } from '../../shared/context.ts';
import type { FlagsOf } from '../../shared/options.ts';
import { printable, write } from '../../shared/output.ts';

export const KEY_SETTINGS = {
  '--algorithm <name>': {
    help: 'JOSE algorithm name (repeatable for RSA keys)',
    parse: collect,
    default: [],
  },
  '--token <name>': {
    help: 'token to create it on (repeatable); each gets its own Ed25519 or ML-DSA key pair',
    parse: collect,
    default: [],
  },
  '--modulus-bits <n>': { help: 'RSA key size: 2048, 3072 or 4096', parse: positiveInteger },
  '--verify <mode>': {
    help: "how often the broker verifies the token's results; sampled and never are only for ECDSA and symmetric keys",
    choices: ['always', 'sampled', 'never'],
  },
  '--raw-signing': 'allow signing raw messages and digests even if the key is used for typed signing',
} as const;

/** The options of every command that creates a key's next version. */
export const NEXT_SETTINGS = {
  ...KEY_SETTINGS,
  '--no-raw-signing': 'end --raw-signing with the next version',
  '--verifiers-checked <text>': {
    help: 'how you confirmed that all verifiers accept the new algorithm; recorded in the audit log',
    default: '',
  },
  '--overrule-workloads': {
    help: 'with --verifiers-checked: proceed even if workloads report that they do not accept the algorithm',
    default: false,
  },
} as const;

export const INHERITED =
  'A setting that you omit stays as it is, and later versions inherit the ones that you give.';

type NextFlags = FlagsOf<Omit<typeof NEXT_SETTINGS, '--no-raw-signing'>>;

export function nextSettingsOf(
  flags: NextFlags,
): Pick<RotateKeyRequest, 'algorithm' | 'changes' | 'verifiersChecked' | 'overruleWorkloads'> {
  const { algorithm: algorithms, token: tokens, modulusBits, verify, rawSigning } = flags;
  const { verifiersChecked, overruleWorkloads } = flags;
  const others = {
    ...(tokens.length > 0 && { tokens }),
    ...(modulusBits !== undefined && { modulusBits }),
    ...(verify !== undefined && { verify }),
    ...(rawSigning !== undefined && { rawSigning }),
  };
  if (algorithms.length < 2 && Object.keys(others).length === 0) {
    return { algorithm: algorithms[0] ?? '', verifiersChecked, overruleWorkloads };
  }
  const changes = { algorithms, ...others };
  return { algorithm: WITH_KEY_CHANGES, changes, verifiersChecked, overruleWorkloads };
}

/** Says that a new version is on one token, or has several key pairs. */
export async function reportPlacement(
  { stderr }: CliContext,
  { key, version, publicKeys = 0 }: Pick<KeyVersion__Output, 'key' | 'version'> & { publicKeys?: number },
  soleToken: string,
): Promise<void> {
  const id = `${printable(key)}@${version}`;
  if (soleToken !== '') {
    await write(
      stderr,
      `note: ${id} cannot be replicated, so it is on one token, ${printable(soleToken)}, and is unavailable while that token is down or drained. See docs/reference/key-placement.md\n`,
    );
  }
  if (publicKeys > 1) {
    await write(
      stderr,
      `note: ${id} has ${publicKeys} key pairs, one on each token. Give verifiers all of them: ${lastmile`public-key ${key} --key-version ${String(version)} --format jwks`}\n`,
    );
  }
}
