/** Collects the objects on a broker's tokens, and their uses from its audit log. */

import { isReservedKeyName } from '../../../../policy/names/key-name.ts';
import type { History } from '../../../audit/history/history.ts';
import { type Gap, messagesOf, verdictOf } from '../../../audit/history/verdict.ts';
import { countAll, type LogQueries } from '../../../audit/query/queries.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { LastmileError } from '../../../client/transport/errors.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { TokenObject__Output } from '../../../proto/gen/lastmile/v1/TokenObject.ts';

export interface InventoryObject extends TokenObject__Output {
  readonly token: string;
  /** Such as `RSA-2048`, `EC-P-256` or `AES-256`. */
  readonly algorithm: string;
  /** Null for a certificate, and if the key's type or length does not tell. */
  readonly postQuantum: boolean | null;
  /** Null if the audit log cannot tell: the object is unmanaged, or the log was not read. */
  users: readonly string[] | null;
  lastUsedAt: string;
}

export interface Inventory {
  readonly tokens: readonly { readonly name: string; readonly serial: string; readonly model: string }[];
  readonly objects: readonly InventoryObject[];
  /** Unreadable tokens, and parts of the audit log that the query did not cover. */
  readonly omissions: string[];
  readonly gaps: Gap[];
}

/** Lists every token if `names` is empty. A token that fails becomes an omission, and none of its objects is listed. */
export async function readInventory(
  client: ControlClient,
  names: readonly string[],
  peers: readonly ControlClient[],
): Promise<Inventory> {
  const all = [];
  for (const through of [client, ...peers])
    for (const { name, serial, knownSerial, model, state } of (await through.admin('ListTokens', {})).tokens)
      all.push({ name, serial, model, state, through, id: `${name} ${knownSerial || serial}` });
  // A token that several brokers share is read once, through one that reaches it.
  const configured = [...Map.groupBy(all, ({ id }) => id).values()].map(
    (same) => same.find(({ state }) => state === 'ready') ?? same[0]!,
  );
  const unknown = names.find((name) => !configured.some((token) => token.name === name));
  if (unknown !== undefined)
    throw new CliError(EXIT.failed, `there is no token \`${unknown}\``, {
      advice: `choose from ${configured.map(({ name }) => name).join(', ')}`,
    });
  const selected = configured.filter(({ name }) => names.length === 0 || names.includes(name));
  const tokens = selected.map(({ name, serial, model }) => ({ name, serial, model }));
  const omissions: string[] = [];
  const objects: InventoryObject[][] = [];
  for (const { name, through } of selected) {
    try {
      objects.push(await readToken(through, name));
    } catch (error) {
      if (!(error instanceof LastmileError) || error.reason === 'POLICY_DENIED') throw error;
      omissions.push(`token ${name} was not listed (${error.reason}: ${error.message})`);
    }
  }
  return { tokens, objects: objects.flat(), omissions, gaps: [] };
}

async function readToken(client: ControlClient, token: string): Promise<InventoryObject[]> {
  const objects: InventoryObject[] = [];
  let cursor = '';
  do {
    const page = await client.admin('ListTokenObjects', { token, cursor });
    objects.push(...page.objects.map((object) => describeObject(token, object)));
    cursor = page.cursor;
  } while (cursor !== '');
  const order = ({ label, ckaId, kind }: InventoryObject): string => `${label}\0${ckaId}\0${kind}`;
  return objects.sort((one, other) => (order(one) < order(other) ? -1 : 1));
}

function describeObject(token: string, object: TokenObject__Output): InventoryObject {
  // Copy field by field: a decoded message keeps its defaults on the prototype, which a spread omits.
  const { kind, ckaId, label, keyType, parameters, bits, flags, unreadFlags } = object;
  const { algorithms, certificate, key, version, state } = object;
  const family = keyType === 'EC_EDWARDS' && parameters === 'Ed25519' ? '' : keyType.replaceAll('_', '-');
  return {
    ...{ token, kind, ckaId, label, keyType, parameters, bits, flags, unreadFlags, algorithms, certificate },
    algorithm: [family, parameters || bits].filter(Boolean).join(kind === 'certificate' ? ' ' : '-'),
    postQuantum: isPostQuantum(keyType, bits),
    ...{ key, version, state, users: null, lastUsedAt: '' },
  };
}

/** Symmetric keys of at least 128 bits count as post-quantum: AES-128 defines NIST's security category 1. */
function isPostQuantum(keyType: string, bits: number): boolean | null {
  if (/^(?:RSA|DSA|DH|X9_42_DH|EC|EC_.*|GOSTR3410|DES\d?|RC\d)$/.test(keyType)) return false;
  if (/^(?:ML_.*|SLH_DSA|AES|AES_XTS|CHACHA20)$/.test(keyType)) return true;
  return bits === 0 || keyType.startsWith('0x') ? null : bits >= 128;
}

/** Fills in `users` and `lastUsedAt` of managed objects. Both describe the key version, on any of its tokens. */
export async function addUses(
  history: History,
  { objects, omissions, gaps }: Inventory,
): Promise<{ readonly isComplete: boolean }> {
  const filter = { kind: 'key-use', decision: 'allow' };
  const count = (log: LogQueries) => countAll(log, filter, ['key', 'version', 'workload']);
  const answer = await history.ask(count, { about: 'all-entries' }).catch((error: unknown) => {
    if (!(error instanceof LastmileError)) throw error;
    omissions.push(`uses were not read from the audit log (${error.reason}: ${error.message})`);
  });
  if (answer === undefined) return { isComplete: false };
  gaps.push(...answer.gaps);
  omissions.push(...messagesOf(gaps.filter(({ cause, interval }) => cause === 'unread' && !interval)));
  const byVersion = Map.groupBy(answer.found.groups, ({ values: [key, version] }) => `${key}@${version}`);
  const hasAcceptedGap = verdictOf(gaps, 'listing').noted.length > 0;
  // The broker signs checkpoints with its own keys, and writes no `key-use` entry for that.
  for (const object of objects.filter(({ key }) => key !== '' && !isReservedKeyName(key))) {
    const uses = byVersion.get(`${object.key}@${object.version}`) ?? [];
    // The command may now exit 0, so the users stay unknown instead of empty.
    if (uses.length === 0 && hasAcceptedGap) continue;
    object.users = uses.map(({ values }) => values[2]!).sort();
    object.lastUsedAt =
      uses
        .map(({ lastAt }) => lastAt)
        .sort()
        .at(-1) ?? '';
  }
  return { isComplete: verdictOf(gaps, 'absence').status === 'complete' };
}

/** A key pair counts once on each token that holds it. A public key object counts only if it has no private key. */
export function keyObjects(objects: readonly InventoryObject[]): InventoryObject[] {
  const idOf = ({ token, ckaId }: InventoryObject): string => `${token} ${ckaId}`;
  const pairs = new Set(objects.filter(({ kind }) => kind === 'private-key').map(idOf));
  return objects.filter((one) =>
    one.kind === 'public-key' ? !pairs.has(idOf(one)) : one.kind !== 'certificate',
  );
}

export function summarise({ objects }: Inventory): Readonly<Record<SummaryField, number>> {
  const keys = keyObjects(objects);
  return {
    keys: keys.length,
    managed: keys.filter(({ key }) => key !== '').length,
    notPostQuantum: keys.filter(({ postQuantum }) => postQuantum === false).length,
    unclassified: keys.filter(({ postQuantum }) => postQuantum === null).length,
    certificates: objects.filter(({ kind }) => kind === 'certificate').length,
  };
}

type SummaryField = 'keys' | 'managed' | 'notPostQuantum' | 'unclassified' | 'certificates';
