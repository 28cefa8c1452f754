/** Defines `lastmile keys unknown`, which lists, adopts or dismisses key versions that only the tokens have. */

import type { Command } from 'commander';
import { isLogKeyName } from '../../../../policy/names/key-name.ts';
import { lastmile } from '../../../base/command-hint.ts';
import { MAX_UNKNOWN_OBJECTS } from '../../../base/methods.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { AdoptUnknownVersionsResponse__Output as Adopted } from '../../../proto/gen/lastmile/v1/AdoptUnknownVersionsResponse.ts';
import type { ListUnknownVersionsResponse__Output as Listing } from '../../../proto/gen/lastmile/v1/ListUnknownVersionsResponse.ts';
import { CONTROL } from '../../runner/connections.ts';
import { changeEach, EACH_OUTCOME, type Outcomes } from '../../runner/each-subject.ts';
import { commandsOf, type Input } from '../../runner/runner.ts';
import { asOperator } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { logKeyFor } from '../../shared/log-key-name.ts';
import type { FlagsOf } from '../../shared/options.ts';
import { printable, table, write } from '../../shared/output.ts';
import { parseKeyVersionArgument } from './key-lifecycle.ts';

const OPTIONS = {
  '--adopt': { help: 'add the objects to the catalog as deactivated versions', conflicts: ['dismiss'] },
  '--dismiss': 'stop reporting the objects, and leave them on their tokens',
  '--reason <text>': 'reason to record in the audit log',
  '--cka-id <hex>': 'select only the objects with this CKA_ID',
  '--token <name>': 'select only the objects on this token',
  '--with-dismissed': 'include dismissed objects',
  '--algorithm <name>': {
    help: 'algorithm of objects that fit no known version of their key (repeatable)',
    parse: (name: string, earlier: readonly string[] = []) => [...earlier, name],
  },
  '--allow-incomplete': 'adopt without the replicas on tokens that cannot be searched',
} as const;

type UnknownFlags = FlagsOf<typeof OPTIONS>;
type UnknownInput = Input<{ readonly key: readonly string[] }, UnknownFlags>;
type Objects = Listing['objects'];

interface Result {
  readonly listing: Listing;
  /** Set with `--adopt` or `--dismiss`. */
  readonly outcomes?: Outcomes;
  readonly refused?: number;
}

export function addKeyUnknown(keys: Command, context: CliContext): void {
  commandsOf(keys, context)('unknown', {
    description:
      'List, adopt or dismiss key versions that only the tokens have. They appear after a reverted snapshot or a restore. A key that the catalog lacks is adopted or dismissed only by name. Adopted versions keep their numbers and replicas, and only decrypt and verify. Both changes need the approvals of an import. Exits 5 if a token could not be searched. For operators.',
    arguments: { '[key...]': 'keys or versions, such as payments/data@2 (default: all keys)' },
    options: OPTIONS,
    examples: ["lastmile keys unknown payments/data --adopt --reason 'snapshot reverted, INC-81'"],
    connection: CONTROL,
    // The search lists every token, and in a cluster gives peers five seconds to record a new object.
    timeoutSeconds: 30,
    prepare({ flags }) {
      const isChange = flags.adopt === true || flags.dismiss === true;
      if (isChange && !flags.reason?.trim())
        throw new CliError(EXIT.usage, '--adopt and --dismiss need --reason');
    },
    async run(client, input): Promise<Result> {
      const { args, flags } = input;
      const listing = await list(client, args.key, flags);
      if (flags.dismiss) return { listing, outcomes: await dismiss(client, listing.objects, input) };
      if (!flags.adopt) return { listing };
      if (!flags.allowIncomplete) {
        requireComplete(listing, 'nothing was adopted: bring the token back, or add --allow-incomplete');
      }
      const outcomes = await adopt(client, listing.objects, input);
      return { listing, outcomes, refused: outcomes.changed.flatMap(({ refused = [] }) => refused).length };
    },
    json: ({ listing: { objects, ofOtherKeys, unsearched }, outcomes }) =>
      outcomes?.all ?? { objects: [...objects, ...ofOtherKeys], unsearched },
    text({ listing, outcomes }) {
      const isChanged = outcomes !== undefined && listing.objects.length > 0;
      return `${isChanged ? '' : listingText(listing)}${otherKeysText(listing.ofOtherKeys)}`;
    },
    verdict({ listing, outcomes, refused = 0 }) {
      if (outcomes) EACH_OUTCOME.verdict(outcomes);
      if (refused > 0) throw new CliError(EXIT.failed, `${refused} of the versions could not be adopted`);
      requireComplete(listing, 'run this again when the token is back');
    },
  });
}

async function list(client: ControlClient, names: readonly string[], flags: UnknownFlags): Promise<Listing> {
  const wanted = names.map((key) => (/[@#]/.test(key) ? parseKeyVersionArgument(key) : { key, version: 0 }));
  const request = {
    keys: [...new Set(wanted.map(({ key }) => key))],
    withDismissed: flags.withDismissed === true,
  };
  const { objects, ofOtherKeys, unsearched } = await asOperator(() =>
    client.admin('ListUnknownVersions', request),
  );
  const isSelected = ({ key, version, token, ckaId }: Objects[number]): boolean => {
    // The broker also lists what it saw earlier on a token that it cannot read now.
    if (flags.adopt && unsearched.some((gap) => gap.token === token)) return false;
    if (flags.token !== undefined && token !== flags.token) return false;
    if (flags.ckaId !== undefined && ckaId !== flags.ckaId.toLowerCase()) return false;
    if (wanted.length === 0) return true;
    return wanted.some((one) => one.key === key && (one.version === 0 || one.version === version));
  };
  const selected = { objects: objects.filter(isSelected), ofOtherKeys: ofOtherKeys.filter(isSelected) };
  const isNoneSelected = selected.objects.length + selected.ofOtherKeys.length === 0;
  if (isNoneSelected && objects.length > 0 && unsearched.length === 0) {
    throw new CliError(EXIT.failed, 'there are unknown objects, but none with that version, token or CKA_ID');
  }
  return { ...selected, unsearched };
}

function requireComplete({ unsearched }: Listing, advice: string): void {
  if (unsearched.length === 0) return;
  const gaps = unsearched.map(({ token, why }) => `token ${token}: ${why}`).join('; ');
  throw new CliError(EXIT.incomplete, `the search is incomplete (${printable(gaps)})`, { advice });
}

function listingText({ objects, ofOtherKeys, unsearched }: Listing): string {
  if (objects.length > 0) {
    return `${objectTable(objects)}\nA label proves nothing. Check where these came from before --adopt or --dismiss: docs/runbooks/snapshot-reverted.md\n`;
  }
  if (ofOtherKeys.length > 0) return '';
  return unsearched.length > 0 ? 'Nothing was found on the searched tokens.\n' : 'No unknown versions.\n';
}

function otherKeysText(objects: Objects): string {
  if (objects.length === 0) return '';
  const adopt = lastmile`keys unknown KEY --adopt --reason '…'`;
  return `The catalog lacks these keys. They are newer than its data, or another broker's:\n${objectTable(objects)}\nAdopt each of your own by its full name, which a token may have shortened: ${adopt}\n`;
}

function objectTable(objects: Objects): string {
  const rows = objects.map(({ key, version, token, ckaId, dismissed }) => [
    key,
    version,
    token,
    dismissed ? `${ckaId} (dismissed)` : ckaId,
  ]);
  return table(['KEY', 'VERSION', 'TOKEN', 'CKA_ID'], rows);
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

function dismiss(client: ControlClient, all: Objects, input: UnknownInput): Promise<Outcomes> {
  const requests = requestsFor(all.map((object) => [object]));
  return changeEach(input, [...requests.keys()], {
    async change(name) {
      const request = requests.get(name)!;
      const { log } = await client.admin('DismissUnknownVersions', {
        ...request,
        reason: input.flags.reason ?? '',
      });
      return { ...request, log };
    },
    line: ({ objects }) =>
      objects
        .map(({ key, version, token }) =>
          printable(`${key}@${version} is dismissed, and stays on token ${token}`),
        )
        .join('\n'),
  });
}

async function adopt(client: ControlClient, all: Objects, input: UnknownInput) {
  const { args, flags, context } = input;
  const unnamed = args.key.length > 0 ? [] : all;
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
  return changeEach(input, [...requests.keys()], {
    async change(name) {
      const request = requests.get(name)!;
      const response = await client.admin('AdoptUnknownVersions', { ...request, ...common });
      return { key: request.key, ...response };
    },
    line: adoptionText,
  });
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
