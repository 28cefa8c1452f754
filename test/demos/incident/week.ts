/**
 * Starts a development instance whose audit log holds a synthetic week. A backdated broker serves each kind of request
 * once, and the week consists of copies of those real entries, so no signature exists for a copy's digests.
 */

import { rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type { EntryDraft } from '../../../broker/audit/entry/entry.ts';
import { openAuditLog } from '../../../broker/audit/sequencer.ts';
import { systemClock } from '../../../broker/audit/write/clock.ts';
import { FileStorage } from '../../../broker/audit/write/file-storage.ts';
import { connect, type LastmileClient } from '../../../broker/client/client.ts';
import type { ConnectOptions } from '../../../broker/client/transport/transport.ts';
import { attestationOf, FakeIssuer } from '../../fakes/identity/issuers.ts';
import { type RunningInstance, serveInstance, startInstance } from '../../fakes/instance/instance.ts';
import {
  type At,
  connectOptions,
  issueSvid,
  operator,
  query,
  refusal,
} from '../../fakes/instance/instance-clients.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { backdate } from './backdate.ts';
import { type Recording, syntheticEntries } from './week-entries.ts';
import { type Ciphertexts, KEYS, RULES, WORKLOADS, type Workload } from './workloads.ts';

const CARDS = 200;

export interface WeekInstance extends RunningInstance {
  readonly syntheticCount: number;
  /** Real ciphertexts of `payments/data`, from the start of the week. */
  readonly cards: readonly Uint8Array[];
}

interface WeekSettings {
  readonly seed?: number;
  /** Edits the instance's files before the broker starts in the present. */
  readonly prepare?: (directory: string) => Promise<unknown>;
}

/** The caller must stop the instance. The clock of this process is backdated for a part of the call. */
export async function startInstanceWithWeek({ seed = 1, prepare }: WeekSettings = {}): Promise<WeekInstance> {
  const github = new FakeIssuer('github');
  const past = await startInstance({
    program: join(import.meta.dirname, 'lastmile-a-week-ago.ts'),
    prepare: async (directory) => {
      await editYaml({ directory }, (yaml) => yaml.set('attestation', attestationOf(directory, [github])));
      await editYaml(
        { directory },
        (yaml) => RULES.map((rule) => yaml.addIn(['rules'], yaml.createNode(rule))),
        'policy.yaml',
      );
    },
  });
  const { directory } = past;
  try {
    const recorded = await record(past, github).finally(() => past.end());
    const syntheticCount = await append(directory, recorded, seed);
    await prepare?.(directory);
    const instance = await serveInstance({ parent: dirname(directory), directory });
    return { ...instance, syntheticCount, cards: recorded.cards };
  } catch (error) {
    await rm(dirname(directory), { recursive: true, force: true });
    throw error;
  }
}

/** Connects with `pki/NAME.crt` and `pki/NAME.key`. */
export function connectWithSvid(at: At, name: string, more: Partial<ConnectOptions> = {}) {
  const file = (path: string): string => join(at.directory, 'pki', path);
  const svid = {
    certificateFile: file(`${name}.crt`),
    keyFile: file(`${name}.key`),
    trustBundleFile: file('ca.crt'),
  };
  return connect({ ...connectOptions(at, 'payments', 'target'), deadlineMs: 30_000, svid, ...more });
}

/** The name of a workload's SVID files, such as `shop-checkout`. */
export const svidName = (id: string): string =>
  id.replace(/^.*?\.org\/(ns\/)?/, '').replace(/\/(sa\/)?/g, '-');

async function connectAs(at: At, { id, claims }: Workload, github: FakeIssuer): Promise<LastmileClient> {
  await issueSvid(at, svidName(id), { spiffeId: id });
  const evidence = { from: 'callback', kind: 'oidc', get: () => github.mint(claims) } as const;
  return connectWithSvid(at, svidName(id), claims === undefined ? {} : { evidence });
}

/** Creates the keys, sends each request once, and returns the entries that the broker wrote. */
async function record(instance: RunningInstance, github: FakeIssuer) {
  await using admin = await operator(instance);
  for (const key of KEYS) await admin.admin('CreateKey', key, { deadlineMs: 30_000 });
  using _ = backdate();
  const ciphertexts: Ciphertexts = new Map();
  const recordings: Recording[] = [];
  for (const workload of WORKLOADS) {
    await using client = await connectAs(instance, workload, github);
    for (const { send, isDenied } of workload.requests)
      await (isDenied ? refusal(send(client, ciphertexts)) : send(client, ciphertexts));
    const found = await query(admin, { workload: workload.id });
    const entries = found
      .map((bytes) => JSON.parse(bytes.toString()) as EntryDraft & { time: string })
      .reverse();
    recordings.push({ workload, entries });
  }
  await using checkout = await connectWithSvid(instance, 'shop-checkout');
  const cards: Uint8Array[] = [];
  for (let n = 0; n < CARDS; n++) {
    const plaintext = Buffer.from(`card record ${n}`);
    cards.push((await checkout.encrypt({ key: 'payments/data', plaintext })).ciphertext);
  }
  const { verifierKeys } = await admin.audit('GetCheckpoint', {});
  return { recordings, verifierKeys, cards };
}

/** Appends the week to the stopped broker's log. The next broker signs it. */
async function append(
  directory: string,
  { recordings, verifierKeys }: Awaited<ReturnType<typeof record>>,
  seed: number,
): Promise<number> {
  const entries = syntheticEntries(recordings, Date.now(), seed);
  let now = entries[0]!.at;
  const log = await openAuditLog({
    storage: new FileStorage(join(directory, 'audit')),
    origin: verifierKeys[0]!.split('+')[0]!,
    indexPath: join(directory, 'state', 'audit-index.db'),
    verifierKeys,
    clock: { ...systemClock, now: () => now },
    limits: { writeTimeoutMs: 120_000 },
  });
  try {
    for (let first = 0; first < entries.length; first += 2000)
      await Promise.all(
        entries.slice(first, first + 2000).map(({ at, draft }) => {
          now = at;
          return log.append(draft);
        }),
      );
  } finally {
    await log.close();
  }
  return entries.length;
}
