/** Defines `lastmile inventory`, which lists the objects on tokens and adopts unmanaged keys. */

import { type Command, InvalidArgumentError, Option } from 'commander';
import { isKeyName, isReservedKeyName } from '../../../../policy/names/key-name.ts';
import { acceptAdvice } from '../../../audit/history/gap-advice.ts';
import type { History } from '../../../audit/history/history.ts';
import { unreadGaps } from '../../../audit/history/verdict.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { collect } from '../../input/arguments.ts';
import { writeOutput } from '../../input/files.ts';
import { requireCompleteListing } from '../../investigation/query/gap-output.ts';
import { alsoOption, type HistoryFlags, withHistory } from '../../investigation/query/open-history.ts';
import { confirm } from '../../shared/confirm.ts';
import { asOperator, withConnection } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { failureReportOf, formatReport, reportJson } from '../../shared/failure.ts';
import { warnAboutImport } from '../../shared/import-warnings.ts';
import { json, table, write } from '../../shared/output.ts';
import { type AdoptionPlan, MAX_PREFIX_LENGTH, planAdoption } from './adoption-plan.ts';
import { cbomOf } from './cbom.ts';
import { addUses, type Inventory, readInventory, summarise } from './token-inventory.ts';

interface InventoryFlags extends HistoryFlags {
  readonly token: readonly string[];
  readonly cbom?: string;
  readonly adopt?: boolean;
  readonly prefix?: string;
  readonly dryRun?: boolean;
  readonly yes?: boolean;
}

export function addInventory(program: Command, context: CliContext): void {
  const command = program
    .command('inventory')
    .description(
      'List every key and certificate on the tokens, managed or not, with its algorithm, flags, last use and users. For operators.',
    )
    .option('--token <name>', 'token to list (repeatable); defaults to all tokens', collect, [])
    .option('--cbom <file>', 'also write a CycloneDX 1.6 CBOM; with -, print only the CBOM')
    .addOption(
      new Option('--adopt', 'show a plan, then import the unmanaged keys without changing them').conflicts(
        'cbom',
      ),
    )
    .option('--prefix <name>', 'with --adopt: prefix of the key names; defaults to adopted', keyPrefix)
    .option('--dry-run', 'with --adopt: only show the plan')
    .option('--yes', 'with --adopt: do not ask for confirmation')
    .addOption(alsoOption().conflicts('adopt'))
    .addHelpText(
      'after',
      '\nExamples:\n  lastmile inventory --cbom cbom.json\n  lastmile inventory --token a --adopt --prefix legacy\n',
    )
    .action(async (flags: InventoryFlags) => {
      if (flags.adopt !== true && (flags.prefix ?? flags.dryRun ?? flags.yes) !== undefined)
        throw new CliError(EXIT.usage, '--prefix, --dry-run and --yes need --adopt');
      await withHistory(context, flags, command, async ({ history, brokers }) => {
        const [client, ...peers] = brokers.map((one) => one.client);
        if (client === undefined) throw new TypeError('the first log of an inventory must be a broker');
        // The broker that adopts a key must reach its token.
        const inventory = await readInventory(client, flags.token, flags.adopt ? [] : peers);
        await (flags.adopt === true
          ? adopt(context, flags, client, inventory)
          : list(context, flags, history, inventory));
        // The objects come from the tokens, and `addUses` concludes nothing from an accepted gap.
        const gaps = [...unreadGaps(inventory.omissions), ...inventory.gaps];
        requireCompleteListing(context, gaps, inventory.tokens.length, acceptAdvice);
      });
    });
  withConnection(command, context, 30);
}

function keyPrefix(text: string): string {
  const prefix = text.replace(/\/$/, '');
  if (isKeyName(prefix) && !isReservedKeyName(prefix) && prefix.length <= MAX_PREFIX_LENGTH) return prefix;
  throw new InvalidArgumentError(
    `Give a key name of at most ${MAX_PREFIX_LENGTH} characters outside \`lastmile\`, such as legacy.`,
  );
}

async function list(
  context: CliContext,
  flags: InventoryFlags,
  history: History,
  inventory: Inventory,
): Promise<void> {
  const { isComplete } = await addUses(history, inventory);
  if (flags.cbom !== undefined)
    await writeOutput(context, flags.cbom, [Buffer.from(json(cbomOf(inventory)))]);
  if (flags.cbom === '-') return;
  const summary = summarise(inventory);
  if (flags.json === true) return await write(context.stdout, json({ ...inventory, summary }));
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
  await write(
    context.stdout,
    `${table(['TOKEN', 'CLASS', 'LABEL', 'CKA_ID', 'ALGORITHM', 'KEY', 'LAST USE', 'USERS', 'FLAGS'], rows)}
keys: ${summary.keys} (${summary.managed} managed), certificates: ${summary.certificates}
not post-quantum: ${summary.notPostQuantum} of ${summary.keys} keys${summary.unclassified === 0 ? '' : `, and ${summary.unclassified} could not be classified`}
Last use and users cover only requests through the broker.\n`,
  );
}

async function adopt(
  context: CliContext,
  flags: InventoryFlags,
  client: ControlClient,
  inventory: Inventory,
): Promise<void> {
  const taken = (await client.admin('ListKeyVersions', {})).keys.map(({ key }) => key);
  // A secret key may be a copy of a managed key on any token, not only on those selected.
  const hasSecrets = inventory.objects.some(({ kind, key }) => kind === 'secret-key' && key === '');
  const all = hasSecrets && flags.token.length > 0 ? await readInventory(client, [], []) : inventory;
  const objects = all.objects.filter(
    ({ key, token }) => key !== '' || inventory.tokens.some(({ name }) => name === token),
  );
  const plan = planAdoption(objects, flags.prefix ?? 'adopted', taken, all.omissions.length === 0);
  const isJson = flags.json === true;
  const pending = flags.dryRun === true ? [] : plan.adopt;
  if (!isJson) await write(context.stdout, planText(plan));
  await confirm(context, {
    isAgreed: flags.yes === true || pending.length === 0,
    question: `${isJson ? planText(plan) : ''}Adopt these keys? The objects on the tokens do not change.`,
    otherwise: 'nothing was adopted',
    advice: 'review the plan with --dry-run, then add --yes',
  });
  const results: object[] = [];
  let failed = 0;
  for (const { key, purpose, algorithm, token, ckaId } of pending) {
    try {
      const request = { key, purpose, algorithms: [algorithm], token, ckaId, asIs: true };
      const { version, log } = await asOperator(() => client.admin('ImportKey', request));
      results.push({ key, adopted: true, onceExtractable: version?.onceExtractable, log });
      if (!isJson) await write(context.stdout, `${key}: adopted\n`);
      await warnAboutImport(context, version);
    } catch (error) {
      const report = failureReportOf(error);
      if (report === undefined) throw error;
      failed += 1;
      results.push({ key, adopted: false, ...reportJson(report) });
      if (!isJson) await write(context.stderr, `${key}: ${formatReport(report)}`);
    }
  }
  if (isJson) await write(context.stdout, json({ ...plan, results, changed: failed < pending.length }));
  if (failed > 0)
    throw new CliError(EXIT.failed, `${failed} of ${pending.length} keys were not adopted`, {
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
