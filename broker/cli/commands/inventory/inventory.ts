/** Defines `lastmile inventory`, which lists the objects on tokens and adopts unmanaged keys. */

import { type Command, InvalidArgumentError } from 'commander';
import { isKeyName, isReservedKeyName } from '../../../../policy/names/key-name.ts';
import { acceptAdvice } from '../../../audit/history/gap-advice.ts';
import { unreadGaps } from '../../../audit/history/verdict.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { LastmileError } from '../../../client/transport/errors.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { collect } from '../../input/arguments.ts';
import { writeOutput } from '../../input/files.ts';
import { requireCompleteListing } from '../../investigation/query/gap-output.ts';
import { ALSO, LIVE_HISTORY } from '../../investigation/query/open-history.ts';
import { commandsOf, type Input } from '../../runner/runner.ts';
import { confirm } from '../../shared/confirm.ts';
import { asOperator } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { failureReportOf, formatReport, reportJson } from '../../shared/failure.ts';
import { warnAboutImport } from '../../shared/import-warnings.ts';
import type { FlagsOf } from '../../shared/options.ts';
import { json, table, write } from '../../shared/output.ts';
import { type AdoptionPlan, MAX_PREFIX_LENGTH, planAdoption } from './adoption-plan.ts';
import { cbomOf } from './cbom.ts';
import { refuseInheritedRules } from './inherited-rules.ts';
import { inventoryScreen } from './inventory-screen.ts';
import { addUses, type Inventory, readInventory, summarise } from './token-inventory.ts';

const OPTIONS = {
  '--token <name>': {
    help: 'token to list (repeatable); defaults to all tokens',
    parse: collect,
    default: [],
  },
  '--cbom <file>': 'also write a CycloneDX 1.6 CBOM; with -, print only the CBOM',
  '--adopt': {
    help: 'show a plan, then import the unmanaged keys without changing them',
    conflicts: ['cbom'],
  },
  '--prefix <name>': { help: 'with --adopt: prefix of the key names; defaults to adopted', parse: keyPrefix },
  '--dry-run': 'with --adopt: only show the plan',
  '--yes': 'with --adopt: do not ask for confirmation',
  '--also <log>': { ...ALSO['--also <log>'], conflicts: ['adopt'] },
} as const;

type InventoryFlags = FlagsOf<typeof OPTIONS>;

interface Adoption extends AdoptionPlan {
  readonly results: { readonly adopted: boolean; readonly [detail: string]: unknown }[];
  readonly changed: boolean;
}

type Result = { readonly inventory: Inventory } & (
  | { readonly kind: 'listing'; readonly isComplete: boolean; readonly client: ControlClient }
  | { readonly kind: 'adoption'; readonly adoption: Adoption }
  | { readonly kind: 'cbom' }
);

export function addInventory(program: Command, context: CliContext): void {
  commandsOf(program, context)('inventory', {
    description:
      'List every key and certificate on the tokens, managed or not, with its algorithm, flags, last use and users. For auditors and operators.',
    options: OPTIONS,
    examples: ['lastmile inventory --cbom cbom.json', 'lastmile inventory --token a --adopt --prefix legacy'],
    connection: LIVE_HISTORY,
    timeoutSeconds: 30,
    prepare({ flags }) {
      if (flags.adopt !== true && (flags.prefix ?? flags.dryRun ?? flags.yes) !== undefined) {
        throw new CliError(EXIT.usage, '--prefix, --dry-run and --yes need --adopt');
      }
    },
    async run({ history, brokers }, input): Promise<Result> {
      const { flags } = input;
      const [client, ...peers] = brokers.map((one) => one.client);
      if (client === undefined) throw new TypeError('the first log of an inventory must be a broker');
      // The broker that adopts a key must reach its token.
      const inventory = await readInventory(client, flags.token, flags.adopt ? [] : peers);
      if (flags.adopt) {
        return { kind: 'adoption', inventory, adoption: await adopt(client, inventory, input) };
      }
      const { isComplete } = await addUses(history, inventory);
      if (flags.cbom !== undefined)
        await writeOutput(context, flags.cbom, [Buffer.from(json(cbomOf(inventory)))]);
      if (flags.cbom === '-') return { kind: 'cbom', inventory };
      return { kind: 'listing', inventory, isComplete, client };
    },
    json(result) {
      if (result.kind === 'cbom') return undefined;
      if (result.kind === 'adoption') return result.adoption;
      return { ...result.inventory, summary: summarise(result.inventory) };
    },
    text: (result) => (result.kind === 'listing' ? listingText(result.inventory, result.isComplete) : ''),
    async brief(result, { flags }) {
      if (result.kind !== 'listing') return '';
      const { inventory, isComplete, client } = result;
      return inventoryScreen(inventory, {
        isComplete,
        catalog: await catalogOf(client),
        selected: flags.token,
      });
    },
    verdict(result) {
      if (result.kind === 'adoption') requireAdopted(result.adoption);
      const { omissions, gaps, tokens } = result.inventory;
      // The objects come from the tokens, and `addUses` concludes nothing from an accepted gap.
      requireCompleteListing(context, [...unreadGaps(omissions), ...gaps], tokens.length, acceptAdvice);
    },
  });
}

function keyPrefix(text: string): string {
  const prefix = text.replace(/\/$/, '');
  if (isKeyName(prefix) && !isReservedKeyName(prefix) && prefix.length <= MAX_PREFIX_LENGTH) return prefix;
  throw new InvalidArgumentError(
    `Give a key name of at most ${MAX_PREFIX_LENGTH} characters outside \`lastmile\`, such as legacy.`,
  );
}

/** A key's current version may be on a token that was not listed. The inventory itself needs no catalog. */
async function catalogOf(client: ControlClient) {
  try {
    return (await client.admin('ListKeyVersions', {})).keys;
  } catch (error) {
    if (error instanceof LastmileError) return [];
    throw error;
  }
}

function listingText(inventory: Inventory, isComplete: boolean): string {
  const summary = summarise(inventory);
  const rows = inventory.objects.map(({ key, users, certificate, ...one }) => [
    one.token,
    one.kind,
    one.label || '-',
    one.ckaId || '-',
    one.algorithm,
    key === '' ? '-' : `${key}@${one.version}`,
    users === null ? 'unknown' : one.lastUsedAt || (isComplete ? 'never' : 'unknown'),
    users?.join(',') || '-',
    certificate
      ? `${certificate.subject}, expires ${certificate.notAfter}`
      : [...one.flags, ...one.unreadFlags.map((flag) => `${flag}?`)].join(','),
  ]);
  return `${table(['TOKEN', 'CLASS', 'LABEL', 'CKA_ID', 'ALGORITHM', 'KEY', 'LAST USE', 'USERS', 'FLAGS'], rows)}
keys: ${summary.keys} (${summary.managed} managed), certificates: ${summary.certificates}
not post-quantum: ${summary.notPostQuantum} of ${summary.keys} keys${summary.unclassified === 0 ? '' : `, and ${summary.unclassified} could not be classified`}
Last use and users cover only requests through the broker.\n`;
}

async function adopt(
  client: ControlClient,
  inventory: Inventory,
  { context, flags, say }: Input<unknown, InventoryFlags>,
): Promise<Adoption> {
  const { prefix = 'adopted' } = flags;
  const catalog = (await client.admin('ListKeyVersions', {})).keys;
  const taken = catalog.map(({ key }) => key);
  // A secret key may be a copy of a managed key on any token, not only on those selected.
  const hasSecrets = inventory.objects.some(({ kind, key }) => kind === 'secret-key' && key === '');
  const all = hasSecrets && flags.token.length > 0 ? await readInventory(client, [], []) : inventory;
  const objects = all.objects.filter(
    ({ key, token }) => key !== '' || inventory.tokens.some(({ name }) => name === token),
  );
  const plan = planAdoption(objects, prefix, taken, all.omissions.length === 0);
  await refuseInheritedRules(client, { prefix, keys: plan.adopt.map(({ key }) => key), catalog });
  const isJson = flags.json === true;
  const pending = flags.dryRun === true ? [] : plan.adopt;
  await say(planText(plan));
  await confirm(context, {
    isAgreed: flags.yes === true || pending.length === 0,
    question: `${isJson ? planText(plan) : ''}Adopt these keys? The objects on the tokens do not change.`,
    otherwise: 'nothing was adopted',
    advice: 'review the plan with --dry-run, then add --yes',
  });
  const results: Adoption['results'] = [];
  for (const { key, purpose, algorithm, token, ckaId } of pending) {
    try {
      const request = { key, purpose, algorithms: [algorithm], token, ckaId, asIs: true };
      const { version, log } = await asOperator(() => client.admin('ImportKey', request));
      results.push({ key, adopted: true, onceExtractable: version?.onceExtractable, log });
      await say(`${key}: adopted\n`);
      await warnAboutImport(context, version);
    } catch (error) {
      const report = failureReportOf(error);
      if (report === undefined) throw error;
      results.push({ key, adopted: false, ...reportJson(report) });
      if (!isJson) await write(context.stderr, `${key}: ${formatReport(report)}`);
    }
  }
  return { ...plan, results, changed: results.some(({ adopted }) => adopted) };
}

function requireAdopted({ results }: Adoption): void {
  const failed = results.filter(({ adopted }) => !adopted).length;
  if (failed === 0) return;
  throw new CliError(EXIT.failed, `${failed} of ${results.length} keys were not adopted`, {
    advice: 'fix the causes and repeat the command; it leaves adopted keys alone',
  });
}

function planText(plan: AdoptionPlan): string {
  const source = (one: { token: string; label: string; ckaId: string }): string[] =>
    [one.token, one.label, one.ckaId].map((cell) => cell || '-');
  const section = (title: string, head: string[], rows: string[][]): string =>
    `${title}: ${rows.length}\n${rows.length === 0 ? '' : table(['TOKEN', 'LABEL', 'CKA_ID', ...head], rows)}`;
  const adopted = plan.adopt.map((one) => [...source(one), one.key, one.purpose, one.algorithm]);
  const skipped = plan.skipped.map((one) => [...source(one), one.why]);
  return `${section('Keys to adopt', ['NAME', 'PURPOSE', 'ALGORITHM'], adopted)}\n${section('Skipped', ['REASON'], skipped)}`;
}
