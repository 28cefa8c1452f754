/** Defines `--witness-policy`, which names the witnesses that a verifier requires. */

import { TlogError } from '../../audit/tlog/hash.ts';
import {
  MAX_WITNESS_POLICY_BYTES,
  parseWitnessPolicy,
  type WitnessPolicy,
} from '../../audit/tlog/witness/policy.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import type { CliContext } from '../shared/context.ts';
import { readTextFile } from './files.ts';
import { readVerifierKeys } from './verifier-key.ts';

export interface TrustFlags {
  readonly verifierKey: readonly string[];
  readonly witnessPolicy?: string | undefined;
}

interface GivenTrust {
  /** From `--verifier-key`, or else from the witness policy's `log` lines. Undefined if neither has a key. */
  readonly verifierKeys: readonly string[] | undefined;
  readonly witnessPolicy: WitnessPolicy | undefined;
}

export const WITNESS_POLICY = {
  '--witness-policy <file>':
    'witnesses that must have cosigned (c2sp.org/tlog-policy); its log lines can replace --verifier-key',
} as const;

export async function readTrustOptions(context: CliContext, flags: TrustFlags): Promise<GivenTrust> {
  const verifierKeys = await readVerifierKeys(context, flags.verifierKey);
  if (flags.witnessPolicy === undefined) return { verifierKeys, witnessPolicy: undefined };
  const text = await readTextFile(context, flags.witnessPolicy, MAX_WITNESS_POLICY_BYTES);
  try {
    const witnessPolicy = parseWitnessPolicy(text);
    const { logs } = witnessPolicy;
    return { verifierKeys: verifierKeys ?? (logs.length === 0 ? undefined : logs), witnessPolicy };
  } catch (cause) {
    if (!(cause instanceof TlogError)) throw cause;
    throw new CliError(EXIT.usage, `${flags.witnessPolicy}: ${cause.message}`, { cause });
  }
}
