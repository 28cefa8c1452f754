import { createHash, type KeyObject, verify } from 'node:crypto';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { type Entry, entries } from '../../fakes/instance/instance-clients.ts';
import { signatureDigest } from '../../fault/broker/harness.ts';
import { type Held, ONCE_KEY, PLAIN_KEY, type SoakLoad } from './load.ts';

/** The fields of an audit entry that the checks need. */
interface Told {
  readonly key: string;
  readonly request: string;
  readonly repeats: number | undefined;
  readonly performed: string;
  readonly input: string;
  readonly output: string;
  readonly hasCosts: boolean;
}

/** Returns the problems found in the clients' results and their audit entries. */
export async function findings(
  client: ControlClient,
  loads: readonly SoakLoad[],
  keys: ReadonlyMap<string, KeyObject>,
): Promise<string[]> {
  const told = await usesInLog(client);
  const found: string[] = [];
  const say = (text: string): void => {
    if (found.length < 50) found.push(text);
  };
  for (const load of loads) for (const held of load.held) checkHeld(load.key, held, told, keys, say);
  checkUses(told, say);
  return found;
}

async function usesInLog(client: ControlClient): Promise<ReadonlyMap<number, Told>> {
  const told = new Map<number, Told>();
  for (let before: number | undefined; ;) {
    const page: readonly Entry[] = await entries(client, {
      kind: 'key-use',
      ...(before === undefined ? {} : { before }),
    });
    for (const entry of page) {
      if (entry.decision !== 'allow' || (entry.key !== PLAIN_KEY && entry.key !== ONCE_KEY)) continue;
      told.set(entry.leaf, {
        key: entry.key,
        request: entry.request ?? '',
        repeats: entry.repeats,
        performed: entry.performed ?? '',
        input: entry.input?.sha256 ?? '',
        output: entry.output?.sha256 ?? '',
        hasCosts: entry.inputs?.['guards'] !== undefined,
      });
    }
    before = page.at(-1)?.leaf;
    if (before === undefined || before === 0) return told;
  }
}

/** Checks that a result verifies and matches its audit entry. */
function checkHeld(
  key: string,
  { order, signature, jwt, leafIndex }: Held,
  told: ReadonlyMap<number, Told>,
  keys: ReadonlyMap<string, KeyObject>,
  say: (text: string) => void,
): void {
  const parts = jwt?.split('.');
  const message = parts === undefined ? String(order) : `${parts[0]}.${parts[1]}`;
  const bytes = parts === undefined ? signature! : Buffer.from(parts[2]!, 'base64url');
  const what = `${key}, order ${order}`;
  const publicKey = keys.get(key)!;
  if (!verify('sha256', Buffer.from(message), { key: publicKey, dsaEncoding: 'ieee-p1363' }, bytes))
    say(`${what}: does not verify`);
  if (parts !== undefined) {
    const claims = JSON.parse(Buffer.from(parts[1]!, 'base64url').toString()) as { order: string };
    if (claims.order !== `order ${order}`) say(`${what}: is of ${claims.order}`);
  }
  const entry = told.get(leafIndex);
  const input = createHash('sha256').update(message).digest('base64url');
  if (entry === undefined) say(`${what}: leaf ${leafIndex} tells of no use`);
  else if (entry.key !== key || entry.performed !== 'yes' || entry.input !== input)
    say(`${what}: leaf ${leafIndex} tells of something else`);
  else if (entry.output !== signatureDigest(bytes)) say(`${what}: leaf ${leafIndex} has another signature`);
}

/** Checks that no guarded use is counted twice, and that each retry has the original's input. */
function checkUses(told: ReadonlyMap<number, Told>, say: (text: string) => void): void {
  const first = new Map<string, { readonly leaf: number; readonly told: Told }>();
  for (const leaf of [...told.keys()].sort((a, b) => a - b)) {
    const entry = told.get(leaf)!;
    if (entry.key !== ONCE_KEY || entry.performed === 'no') continue;
    if (entry.request === '') say(`leaf ${leaf} has no request`);
    const before = first.get(entry.request);
    if (before === undefined) {
      if (entry.repeats !== undefined) say(`leaf ${leaf} repeats a use that nothing tells of`);
      if (!entry.hasCosts) say(`leaf ${leaf} does not say what it cost`);
      first.set(entry.request, { leaf, told: entry });
    } else {
      if (entry.repeats !== before.leaf) say(`leaf ${leaf} tells the use of leaf ${before.leaf} again`);
      if (entry.input !== before.told.input && before.told.input !== '')
        say(`leaf ${leaf} is of other bytes than leaf ${before.leaf}, under one use`);
    }
  }
}
