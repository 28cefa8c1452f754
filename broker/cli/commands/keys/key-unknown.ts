/** Defines `lastmile keys unknown`, which lists, adopts or dismisses key versions that only the tokens have. */

import { type Command, Option } from 'commander';
import { isLogKeyName } from '../../../../policy/names/key-name.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { lastmile } from '../../../common/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { AdoptUnknownVersionsResponse__Output as Adopted } from '../../../proto/gen/lastmile/v1/AdoptUnknownVersionsResponse.ts';
import type { ListUnknownVersionsResponse__Output as Listing } from '../../../proto/gen/lastmile/v1/ListUnknownVersionsResponse.ts';
import { MAX_UNKNOWN_OBJECTS } from '../../../proto/methods.ts';
import { applyToEach } from '../../shared/apply-to-each.ts';
import {
  asOperator,
  type ConnectionFlags,
  withConnection,
  withControlClient,
} from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { logKeyFor } from '../../shared/log-key-name.ts';
import { json, printable, table, write } from '../../shared/output.ts';
import { parseKeyVersionArgument } from './key-lifecycle.ts';

interface UnknownFlags extends ConnectionFlags {
  readonly adopt?: true;
  readonly dismiss?: true;
  readonly reason?: string;
  readonly ckaId?: string;
  readonly token?: string;
  readonly algorithm?: readonly string[];
  readonly withDismissed?: true;
  readonly allowIncomplete?: true;
}

type Objects = Listing['objects'];

export function addKeyUnknown(keys: Command, context: CliContext): void {
  const unknown = keys
    .command('unknown')
    .description(
      'List, adopt or dismiss key versions that only the tokens have. They appear after a reverted snapshot or a restore. Adopted versions keep their numbers and replicas, and only decrypt and verify. Both changes need the approvals of an import. Exits 5 if a token could not be searched. For operators.',
    )
    .argument('[key...]', 'keys or versions, such as payments/data@2 (default: all keys in the catalog)')
    .addOption(
      new Option('--adopt', 'add the objects to the catalog as deactivated versions').conflicts('dismiss'),
    )
    .option('--dismiss', 'stop reporting the objects, and leave them on their tokens')
    .option('--reason <text>', 'reason to record in the audit log')
    .option('--cka-id <hex>', 'select only the objects with this CKA_ID')
    .option('--token <name>', 'select only the objects on this token')
    .option('--with-dismissed', 'include dismissed objects')
    .option(
      '--algorithm <name>',
      'algorithm of objects that fit no known version of their key (repeatable)',
      (name, earlier: readonly string[] = []) => [...earlier, name],
    )
    .option('--allow-incomplete', 'adopt without the replicas on tokens that cannot be searched')
    .addHelpText(
      'after',
      "\nExample:\n  lastmile keys unknown payments/data --adopt --reason 'snapshot reverted, INC-81'\n",
    )
    .action(async (names: readonly string[], flags: UnknownFlags) => {
      const isChange = flags.adopt === true || flags.dismiss === true;
      if (isChange && !flags.reason?.trim())
        throw new CliError(EXIT.usage, '--adopt and --dismiss need --reason');
      await withControlClient(context, flags, async (client) => {
        const listing = await list(client, names, flags);
        if (flags.adopt && !flags.allowIncomplete)
          requireComplete(listing, 'nothing was adopted: bring the token back, or add --allow-incomplete');
        if (!flags.json && (!isChange || listing.objects.length === 0))
          await write(context.stdout, listingText(listing));
        if (flags.json && !isChange) await write(context.stdout, json(listing));
        if (flags.adopt) await adopt(context, client, listing.objects, flags, names.length > 0);
        if (flags.dismiss) await dismiss(context, client, listing.objects, flags);
        requireComplete(listing, 'run this again when the token is back');
      });
    });
  // The search lists every token, and in a cluster gives peers five seconds to record a new object.
  withConnection(unknown, context, 30);
}

async function list(client: ControlClient, names: readonly string[], flags: UnknownFlags): Promise<Listing> {
  const wanted = names.map((key) => (/[@#]/.test(key) ? parseKeyVersionArgument(key) : { key, version: 0 }));
  const request = {
    keys: [...new Set(wanted.map(({ key }) => key))],
    withDismissed: flags.withDismissed === true,
  };
  const { objects, unsearched } = await asOperator(() => client.admin('ListUnknownVersions', request));
  const selected = objects.filter(({ key, version, token, ckaId }) => {
    // The broker also lists what it saw earlier on a token that it cannot read now.
    if (flags.adopt && unsearched.some((gap) => gap.token === token)) return false;
    if (flags.token !== undefined && token !== flags.token) return false;
    if (flags.ckaId !== undefined && ckaId !== flags.ckaId.toLowerCase()) return false;
    if (wanted.length === 0) return true;
    return wanted.some((one) => one.key === key && (one.version === 0 || one.version === version));
  });
  if (selected.length === 0 && objects.length > 0 && unsearched.length === 0)
    throw new CliError(EXIT.failed, 'there are unknown objects, but none with that version, token or CKA_ID');
  return { objects: selected, unsearched };
}

function requireComplete({ unsearched }: Listing, advice: string): void {
  if (unsearched.length === 0) return;
  const gaps = unsearched.map(({ token, why }) => `token ${token}: ${why}`).join('; ');
  throw new CliError(EXIT.incomplete, `the search is incomplete (${printable(gaps)})`, { advice });
}

function listingText({ objects, unsearched }: Listing): string {
  if (objects.length === 0 && unsearched.length > 0) return 'Nothing was found on the searched tokens.\n';
  if (objects.length === 0)
    return 'No unknown versions. A key that the catalog lacks is searched only if you name it.\n';
  const rows = objects.map(({ key, version, token, ckaId, dismissed }) => [
    key,
    version,
    token,
    dismissed ? `${ckaId} (dismissed)` : ckaId,
  ]);
  return `${table(['KEY', 'VERSION', 'TOKEN', 'CKA_ID'], rows)}\nA label proves nothing. Check where these came from before --adopt or --dismiss: docs/runbooks/snapshot-reverted.md\n`;
}

/** Packs each key's groups into as few requests as possible, because each request may need an approval. */
function requestsFor(groups: Iterable<Objects>): Map<string, { key: string; objects: Objects }> {
  const requests: { key: string; objects: Objects }[] = [];
  for (const group of groups) {
    const key = group[0]?.key ?? '';
    const last = requests.at(-1);
    if (last?.key === key && last.objects.length + group.length <= MAX_UNKNOWN_OBJECTS)
      last.objects.push(...group);
    else requests.push({ key, objects: [...group] });
  }
  return new Map(
    requests.map((one, i) => [
      requests[i - 1]?.key === one.key ? `${one.key} (request ${i + 1})` : one.key,
      one,
    ]),
  );
}

async function dismiss(context: CliContext, client: ControlClient, all: Objects, flags: UnknownFlags) {
  const requests = requestsFor(all.map((object) => [object]));
  await applyToEach(
    context,
    flags.json === true,
    [...requests.keys()],
    async (name) => {
      const request = requests.get(name)!;
      const { log } = await client.admin('DismissUnknownVersions', {
        ...request,
        reason: flags.reason ?? '',
      });
      return { ...request, log };
    },
    ({ objects }) =>
      objects
        .map(({ key, version, token }) =>
          printable(`${key}@${version} is dismissed, and stays on token ${token}`),
        )
        .join('\n'),
  );
}

async function adopt(
  context: CliContext,
  client: ControlClient,
  all: Objects,
  flags: UnknownFlags,
  isNamed: boolean,
) {
  const unnamed = isNamed ? [] : all;
  const logKey = await logKeyFor(client, unnamed);
  const skipped = new Set(unnamed.map(({ key }) => key).filter((key) => isLogKeyName(key, logKey)));
  for (const key of skipped)
    await write(
      context.stderr,
      `warning: a log key cannot be adopted: run ${lastmile`keys unknown ${key} --dismiss --reason '…'`}\n`,
    );
  const objects = all.filter(({ key }) => !skipped.has(key));
  const requests = requestsFor(Map.groupBy(objects, ({ key, version }) => `${key}@${version}`).values());
  const common = { algorithms: [...(flags.algorithm ?? [])], reason: flags.reason ?? '' };
  let refused = 0;
  await applyToEach(
    context,
    flags.json === true,
    [...requests.keys()],
    async (name) => {
      const request = requests.get(name)!;
      const response = await client.admin('AdoptUnknownVersions', { ...request, ...common });
      refused += response.refused.length;
      return { key: request.key, ...response };
    },
    adoptionText,
  );
  if (refused > 0) throw new CliError(EXIT.failed, `${refused} of the versions could not be adopted`);
}

function adoptionText({ key, versions, refused, recordsLocked }: Adopted & { key: string }): string {
  const lines = [
    ...versions.map(
      ({ version, state, tokens }) => `${key}@${version} is adopted as ${state}, on ${tokens.join(', ')}`,
    ),
    ...refused.map(({ version, why }) => `${key}@${version} is not adopted: ${why}`),
  ];
  if (recordsLocked)
    lines.push(
      `The records of ${key} are locked, because their guess counts were lost. To reopen them with fresh counts, raise \`decryptionEpoch\`.`,
    );
  const why = versions.some(({ algorithms }) => algorithms.includes('A256GCM'))
    ? 'the AES-GCM encryption counts were reverted too'
    : 'adopted versions only decrypt and verify';
  if (versions.length > 0)
    lines.push(`Rotate now, because ${why}: ${lastmile`keys rotate ${key} --reason '…'`}`);
  return lines.map((line) => printable(line)).join('\n');
}
