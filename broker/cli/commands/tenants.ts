/** Defines `lastmile tenants`, which manages tenants' policy files and lists the owners of keys and rules. */

import type { Command } from 'commander';
import { diffPolicies } from '../../../policy/diff/diff.ts';
import { gainsOf, type PolicyGains, UNKNOWN_GAINS } from '../../../policy/diff/gains.ts';
import { checkPolicy } from '../../../policy/load/check.ts';
import { MAX_POLICY_BYTES } from '../../../policy/load/load.ts';
import { TENANT_ID } from '../../../policy/schema/tenant-schema.ts';
import { formatSourceIssue, PolicyError } from '../../../policy/source/source-issue.ts';
import { MAX_TENANT_BYTES, splitPolicy, withTenantFile } from '../../../policy/tenants/parts.ts';
import { commandName } from '../../common/command-hint.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import type { Confirmation__Output } from '../../proto/gen/lastmile/v1/Confirmation.ts';
import { readFileBytes, writeOutput } from '../input/files.ts';
import { type ConnectionFlags, withConnection, withControlClient } from '../shared/connection.ts';
import type { CliContext } from '../shared/context.ts';
import { fields, json, printable, printableFile, table, write } from '../shared/output.ts';
import { gainsFieldIfAny } from '../shared/policy-gains.ts';

interface TenantFlags extends ConnectionFlags {
  readonly tenant?: string;
}

const TENANT_OPTION = [
  '--tenant <id>',
  'tenant ID; operators need it, and owners default to their own tenant',
] as const;

export function addTenants(program: Command, context: CliContext): void {
  const tenants = program
    .command('tenants')
    .description('Manage tenants: teams that administer the keys under a prefix.');
  addList(tenants, context);
  addOwners(tenants, context);
  addShow(tenants, context);
  addCheck(tenants, context);
  addApply(tenants, context);
  addCompose(tenants, context);
}

function addList(tenants: Command, context: CliContext): void {
  const command = tenants
    .command('list')
    .description('List tenants with their prefixes, members and limits. An owner sees only its own tenant.')
    .addHelpText('after', '\nExample:\n  lastmile tenants list\n')
    .action(async (flags: ConnectionFlags) => {
      const all = (await withControlClient(context, flags, (client) => client.admin('ListOwners', {})))
        .tenants;
      const texts = all.map((one) =>
        fields([
          ['tenant', one.name],
          ['keys', `${one.prefix}/**`],
          ['owners', one.owners],
          ['workloads', one.workloads],
          ['approvers', one.approvers],
          ['limits', `${one.maxSessions} sessions, ${one.maxRate} operations a second, ${one.maxKeys} keys`],
        ]),
      );
      await write(
        context.stdout,
        flags.json === true ? json(all) : texts.join('\n') || 'there are no tenants\n',
      );
    });
  withConnection(command, context);
}

function addOwners(tenants: Command, context: CliContext): void {
  const command = tenants
    .command('owners')
    .description(
      'List the owner of every key and rule. The owner is the `owner` field in the policy, or else the tenant.',
    )
    .option('--orphans', 'list only keys and rules without an owner')
    .addHelpText('after', '\nExample:\n  lastmile tenants owners --orphans\n')
    .action(async (flags: ConnectionFlags & { readonly orphans?: boolean }) => {
      const { keys, rules } = await withControlClient(context, flags, (client) =>
        client.admin('ListOwners', {}),
      );
      const all = [
        ...keys.map((one) => ({ kind: 'key', ...one })),
        ...rules.map((one) => ({ kind: 'rule', ...one })),
      ].filter(({ owner }) => flags.orphans !== true || owner === '');
      const rows = all.map(({ kind, name, owner }) => [kind, name, owner || '(nobody)']);
      const none = `there are no ${flags.orphans === true ? 'orphans' : 'keys and no rules'}\n`;
      const text = rows.length === 0 ? none : table(['KIND', 'NAME', 'OWNER'], rows);
      await write(context.stdout, flags.json === true ? json(all) : text);
    });
  withConnection(command, context);
}

function addShow(tenants: Command, context: CliContext): void {
  const command = tenants
    .command('show')
    .description("Print a tenant's active policy file.")
    .option(...TENANT_OPTION)
    .option('--out <file>', 'output file (default: standard output)')
    .addHelpText('after', '\nExample:\n  lastmile tenants show --out payments.yaml\n')
    .action(async (flags: TenantFlags & { readonly out?: string }) => {
      const { content, ...about } = await withControlClient(context, flags, (client) =>
        client.admin('GetTenantPolicy', { tenant: flags.tenant ?? '' }),
      );
      const text = content.toString('utf8');
      if (flags.json === true) await write(context.stdout, json({ ...about, content: text }));
      if (flags.out !== undefined) await writeOutput(context, flags.out, [content]);
      else if (flags.json !== true) await write(context.stdout, printableFile(text));
    });
  withConnection(command, context);
}

function addCheck(tenants: Command, context: CliContext): void {
  const command = tenants
    .command('check')
    .description(
      "Validate a tenant's policy file. The broker also checks that it stays within the tenant's scope and limits.",
    )
    .argument('<file>', "the tenant's policy file")
    .option(...TENANT_OPTION)
    .addHelpText('after', '\nExample:\n  lastmile tenants check payments.yaml\n')
    .action(async (file: string, flags: TenantFlags) => {
      const { tenant, warnings } = await submitPolicy(context, flags, file, { dryRun: true });
      await write(
        context.stdout,
        flags.json === true ? json({ tenant, warnings }) : `${file}: valid for ${tenant}\n`,
      );
    });
  withConnection(command, context);
}

function addApply(tenants: Command, context: CliContext): void {
  const command = tenants
    .command('apply')
    .description(
      "Replace a tenant's active policy file. If the policy has `governance`, run the command again after the change is approved.",
    )
    .argument('<file>', "the tenant's policy file")
    .requiredOption('--reason <text>', 'reason to record in the audit log')
    .option(...TENANT_OPTION)
    .addHelpText(
      'after',
      '\nExample:\n  lastmile tenants apply payments.yaml --reason "CHG-7: the new API signs"\n',
    )
    .action(async (file: string, flags: TenantFlags & { readonly reason: string }) => {
      const answer = await submitPolicy(context, flags, file, { reason: flags.reason });
      const text = fields([
        ['tenant', answer.tenant],
        ['policy', answer.policyHash],
        // Only a broker before 0.5.0 stages a tenant's change.
        [
          'staged',
          answer.isStaged
            ? `on one broker for a minute; afterwards ${commandName('tenants show')} prints the active file`
            : '',
        ],
        ['log entry', answer.log?.leafIndex],
        gainsFieldIfAny(answer.gains),
      ]);
      const { tenant, policyHash, warnings, log, isStaged, gains, unchanged } = answer;
      const result = { tenant, policyHash, warnings, log, isStaged, gains, changed: !unchanged };
      await write(context.stdout, flags.json === true ? json(result) : text);
    });
  withConnection(command, context);
}

async function submitPolicy(
  context: CliContext,
  flags: TenantFlags,
  file: string,
  how: { readonly dryRun: true } | { readonly reason: string },
) {
  const content = await readFileBytes(context, file, MAX_TENANT_BYTES);
  // Empty input usually comes from a broken pipe, and would remove all of the tenant's rules.
  if (content.length === 0)
    throw new CliError(
      EXIT.usage,
      `\`${file}\` is empty: a file without rules must still contain \`version: 1\``,
    );
  const confirmations: Confirmation__Output[] = [];
  const answer = await withControlClient(
    { ...context, onConfirmation: (one) => confirmations.push(one) },
    flags,
    (client) => client.admin('SetTenantPolicy', { tenant: flags.tenant ?? '', content, file, ...how }),
  );
  // Report cluster confirmations only if the policy changed. A dry run or the start of a rollout does not change it.
  if ('reason' in how && !answer.isStaged) for (const one of confirmations) context.onConfirmation?.(one);
  for (const { expected: _expected, nearest: _nearest, ...warning } of flags.json === true
    ? []
    : answer.warnings)
    await write(context.stderr, `warning: ${printable(formatSourceIssue(warning))}\n`);
  return answer;
}

function addCompose(tenants: Command, context: CliContext): void {
  tenants
    .command('compose')
    .description(
      "Merge tenants' files into a platform policy and validate the result. Tenant files that are already in the policy are kept unless you replace them. Needs no broker.",
    )
    .argument('<policy>', 'platform policy, with or without tenant files')
    .argument('<tenant=file...>', 'tenant ID and its policy file')
    .option('--out <file>', 'output file (default: standard output)')
    .option('--json', 'print JSON')
    .addHelpText(
      'after',
      '\nExample:\n  lastmile tenants compose platform.yaml payments=payments.yaml --out policy.yaml\n',
    )
    .action(
      async (
        file: string,
        pairs: readonly string[],
        flags: { readonly out?: string; readonly json?: boolean },
      ) => {
        const tenantFiles = filesByTenant(pairs);
        const given = await readFileBytes(context, file, MAX_POLICY_BYTES);
        let whole: Uint8Array = given;
        try {
          for (const [tenant, name] of tenantFiles)
            whole = withTenantFile(
              whole,
              { tenant, bytes: await readFileBytes(context, name, MAX_TENANT_BYTES) },
              name,
            );
          const { issues } = checkPolicy(whole, { file, tenantFiles, now: Date.now() });
          if (issues.length > 0) throw new PolicyError(issues);
        } catch (cause) {
          if (!(cause instanceof PolicyError)) throw cause;
          throw new CliError(EXIT.failed, `the policy is invalid:\n${cause.message}`, { cause });
        }
        if (flags.out !== undefined || flags.json !== true) await writeOutput(context, flags.out, [whole]);
        const gains = composedGains(given, whole);
        if (flags.json === true) {
          return write(context.stdout, json({ content: new TextDecoder().decode(whole), gains }));
        }
        // Standard output may be the policy.
        await write(context.stderr, fields([gainsFieldIfAny(gains)]));
      },
    );
}

/** A policy is invalid without its tenants' files, so those that `given` lacks count as empty. */
function composedGains(given: Uint8Array, composed: Uint8Array): PolicyGains {
  const present = new Set(splitPolicy(given).files.map(({ tenant }) => tenant));
  let before = given;
  for (const { tenant } of splitPolicy(composed).files) {
    if (!present.has(tenant)) before = withTenantFile(before, { tenant, bytes: Buffer.from('version: 1\n') });
  }
  const compared = diffPolicies(before, composed, { before: { isInForce: true }, now: Date.now() });
  return compared.ok ? gainsOf(compared.diff) : UNKNOWN_GAINS;
}

function filesByTenant(pairs: readonly string[]): ReadonlyMap<string, string> {
  const files = new Map<string, string>();
  for (const pair of pairs) {
    const [, tenant = '', file = ''] = /^([^=]*)=(.+)$/s.exec(pair) ?? [];
    if (!TENANT_ID.test(tenant) || files.has(tenant))
      throw new CliError(
        EXIT.usage,
        `\`${pair}\`: expected TENANT=FILE, such as payments=payments.yaml, once for each tenant`,
      );
    files.set(tenant, file);
  }
  return files;
}
