/** Stores, relaxes and lifts a workload's cut-off. */

import { gapText } from '../../../audit/history/gap-advice.ts';
import { commandName, lastmile } from '../../../base/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { ClusterClient } from '../../../evidence/query/cluster-client.ts';
import {
  CUT_OFF,
  type CutOff,
  cutOffSubject,
  cutOffsIn,
  MAX_ADMITTED_KEYS,
} from '../../../state/cut-offs.ts';
import type { CliContext } from '../../shared/context.ts';
import { printable } from '../../shared/output.ts';
import type { CredentialSearch, SeenCredential } from './seen-credentials.ts';
import { targetOf } from './subjects.ts';

type Client = Pick<ClusterClient, 'admin'>;

export interface Sources {
  readonly client: Client;
  readonly search: (workload: string, time: string) => Promise<CredentialSearch>;
}

export interface Lifted {
  readonly kind: string;
  readonly subject: string;
  readonly log: { readonly leafIndex: number } | null;
  readonly warnings: readonly string[];
  /** The cut-off that applies afterwards. */
  readonly cutOff?: CutOff;
}

/** Reads the values of `--admit`, and returns the digests of their keys. */
export async function admittedKeys(context: CliContext, values: readonly string[]): Promise<string[]> {
  const keys = new Set<string>();
  for (const value of values) {
    const { subject, credentialKey = subject } = await targetOf(context, 'credential', value);
    if (!/^[0-9a-f]{64}$/.test(credentialKey)) {
      throw new CliError(
        EXIT.usage,
        `--admit needs a certificate file or the SHA-256 of a public key, not ${printable(value)}`,
      );
    }
    keys.add(credentialKey);
  }
  if (keys.size > MAX_ADMITTED_KEYS) {
    throw new CliError(EXIT.usage, `a cut-off admits at most ${MAX_ADMITTED_KEYS} keys`);
  }
  return [...keys].sort();
}

/** A key that was used before the freeze may be the stolen one. */
export function requireNewKeys(seen: readonly SeenCredential[], { time, admitted }: CutOff): void {
  const old = seen.find(({ digest, firstAt }) => admitted.includes(digest) && firstAt <= time);
  if (old === undefined) return;
  throw new CliError(
    EXIT.failed,
    `the key ${old.digest} was used at ${old.firstAt}, before the freeze, so it cannot be admitted and nothing was changed`,
    { advice: 'give the workload a new key' },
  );
}

/** Stores the cut-off, and only then lifts those among `existing` that it replaces. */
export async function replaceCutOffs(
  client: Client,
  next: CutOff,
  existing: readonly CutOff[],
  reason: string,
): Promise<Lifted['log']> {
  const subject = cutOffSubject(next);
  const { log } = await client.admin('Freeze', { kind: CUT_OFF, subject, reason });
  const replaced = existing.filter(
    (one) => !one.isRemoval && one.time <= next.time && cutOffSubject(one) !== subject,
  );
  await liftAll(client, replaced, reason);
  return log;
}

async function liftAll(client: Client, cutOffs: readonly CutOff[], reason: string): Promise<Lifted['log']> {
  let last: Lifted['log'] = null;
  for (const one of cutOffs) {
    last = (await client.admin('Unfreeze', { kind: CUT_OFF, subject: cutOffSubject(one), reason })).log;
  }
  return last;
}

/** @param name the SPIFFE ID, or the subject as `freezes` lists it */
async function findCutOffs(client: Client, name: string) {
  const [workload = ''] = name.split('@');
  const { freezes } = await client.admin('ListFreezes', {});
  const named = cutOffsIn(freezes, workload).filter(
    (one) => name === workload || name === cutOffSubject(one),
  );
  // If there are only removals, the broker says why they stay.
  const existing = named.every(({ isRemoval }) => isRemoval)
    ? named
    : named.filter(({ isRemoval }) => !isRemoval);
  const latest = existing.toSorted((one, other) => one.time.localeCompare(other.time)).at(-1);
  if (latest === undefined) {
    throw new CliError(EXIT.failed, `${printable(name)} has no cut-off`, {
      advice: `${commandName('freezes')} lists the cut-offs`,
    });
  }
  return { freezes, existing, latest };
}

/** Implements `unfreeze cut-off`. */
export async function liftCutOff(client: Client, name: string, reason: string): Promise<Lifted> {
  const { existing } = await findCutOffs(client, name);
  return { kind: CUT_OFF, subject: name, log: await liftAll(client, existing, reason), warnings: [] };
}

/** Implements `unfreeze cut-off --admit`. The cut-off stays, and admits `keys` too. */
export async function admitKeys(
  { client, search }: Sources,
  name: string,
  keys: readonly string[],
  reason: string,
): Promise<Lifted> {
  const { freezes, existing, latest } = await findCutOffs(client, name);
  if (latest.isRemoval) throw new CliError(EXIT.failed, `${cutOffText(latest)}, and no key can be admitted`);
  const { seen, gaps } = await search(latest.workload, latest.time);
  requireNewKeys(seen, { ...latest, admitted: keys });

  const cutOff = { ...latest, admitted: [...new Set([...latest.admitted, ...keys])].sort() };
  const log = await replaceCutOffs(client, cutOff, existing, reason);
  const warnings = freezes
    .filter(({ subject, credentialKeys }) => [subject, ...credentialKeys].some((one) => keys.includes(one)))
    .map(
      ({ subject }) =>
        `an admitted key stays frozen until you run ${lastmile`unfreeze credential ${subject} --reason '…'`}`,
    );
  warnings.push(
    ...new Set(gaps.map((gap) => `the logs do not show that the admitted keys are new: ${gapText(gap)}`)),
  );
  return { kind: CUT_OFF, subject: name, log, warnings, cutOff };
}

export function cutOffText({ workload, time, admitted, isRemoval }: CutOff): string {
  if (isRemoval) {
    return printable(
      `${workload} was removed at ${time}: its earlier certificates from Lastmile's CAs are refused permanently`,
    );
  }
  const except = admitted.length === 0 ? '' : `, except certificates for the keys ${admitted.join(', ')}`;
  return printable(`certificates and JWTs of ${workload} dated ${time} or earlier are refused${except}`);
}
