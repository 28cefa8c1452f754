/** Defines `lastmile tenants`, which manages tenants' policy files and lists the owners of keys and rules. */

import type { Command } from 'commander';
import { checkPolicy } from '../../../policy/load/check.ts';
import { MAX_POLICY_BYTES } from '../../../policy/load/load.ts';
import { TENANT_ID } from '../../../policy/schema/tenant-schema.ts';
import { formatSourceIssue, PolicyError } from '../../../policy/source/source-issue.ts';
import { MAX_TENANT_BYTES, withTenantFile } from '../../../policy/tenants/parts.ts';
import { commandName } from '../../common/command-hint.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import type { Confirmation__Output } from '../../proto/gen/lastmile/v1/Confirmation.ts';
import { readWhole, writeOutput } from '../input/files.ts';
import { atControl, type ConnectionFlags, withConnection } from '../shared/connection.ts';
import type { CliContext } from '../shared/context.ts';
import { fields, json, printable, printableFile, table, write } from '../shared/output.ts';

interface TenantFlags extends ConnectionFlags {
  readonly tenant?: string;
}

const WHICH = ['--tenant <id>', 'for operators; an owner has one'] as const;

export function addTenants(program: Command, context: CliContext): void {
  const tenants = program
    .command('tenants')
    .description('Teams that administer the keys below a prefix, and who owns what.');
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
    .description('The tenants, with what each was given. An owner sees its own.')
    .addHelpText('after', '\nExample:\n  lastmile tenants list\n')
    .action(async (flags: ConnectionFlags) => {
      const all = (await atControl(context, flags, (client) => client.admin('ListOwners', {}))).tenants;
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
      'Every key and rule with who answers for it: what `owner` says in the policy, or else its tenant.',
    )
    .option('--orphans', 'only those that have nobody')
    .addHelpText('after', '\nExample:\n  lastmile tenants owners --orphans\n')
    .action(async (flags: ConnectionFlags & { readonly orphans?: boolean }) => {
      const { keys, rules } = await atControl(context, flags, (client) => client.admin('ListOwners', {}));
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
    .description("A tenant's file as it is in force.")
    .option(...WHICH)
    .option('--out <file>', 'where it goes; default standard output')
    .addHelpText('after', '\nExample:\n  lastmile tenants show --out payments.yaml\n')
    .action(async (flags: TenantFlags & { readonly out?: string }) => {
      const { content, ...about } = await atControl(context, flags, (client) =>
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
    .description("Asks the broker whether a tenant's file is right, and within what the tenant was given.")
    .argument('<file>', "the tenant's file")
    .option(...WHICH)
    .addHelpText('after', '\nExample:\n  lastmile tenants check payments.yaml\n')
    .action(async (file: string, flags: TenantFlags) => {
      const { tenant, warnings } = await handIn(context, flags, file, { dryRun: true });
      await write(
        context.stdout,
        flags.json === true ? json({ tenant, warnings }) : `${file}: right for ${tenant}\n`,
      );
    });
  withConnection(command, context);
}

function addApply(tenants: Command, context: CliContext): void {
  const command = tenants
    .command('apply')
    .description(
      "Puts a tenant's file into force in the place of its last one. Under `governance`, run it again when people have agreed.",
    )
    .argument('<file>', "the tenant's file")
    .requiredOption('--reason <text>', 'why; it goes into the log')
    .option(...WHICH)
    .addHelpText(
      'after',
      '\nExample:\n  lastmile tenants apply payments.yaml --reason "CHG-7: the new API signs"\n',
    )
    .action(async (file: string, flags: TenantFlags & { readonly reason: string }) => {
      const answer = await handIn(context, flags, file, { reason: flags.reason });
      const text = fields([
        ['tenant', answer.tenant],
        ['policy', answer.policyHash],
        [
          'staged',
          answer.isStaged
            ? `at one broker for a minute; then ${commandName('tenants show')} prints what is in force`
            : '',
        ],
        ['log entry', answer.log?.leafIndex],
      ]);
      await write(context.stdout, flags.json === true ? json(answer) : text);
    });
  withConnection(command, context);
}

async function handIn(
  context: CliContext,
  flags: TenantFlags,
  file: string,
  how: { readonly dryRun: true } | { readonly reason: string },
) {
  const content = await readWhole(context, file, MAX_TENANT_BYTES);
  // Empty input usually comes from a broken pipe, and would remove all of the tenant's rules.
  if (content.length === 0)
    throw new CliError(EXIT.usage, `\`${file}\` is empty: a file without rules says \`version: 1\``);
  const heard: Confirmation__Output[] = [];
  const answer = await atControl({ ...context, onConfirmation: (one) => heard.push(one) }, flags, (client) =>
    client.admin('SetTenantPolicy', { tenant: flags.tenant ?? '', content, file, ...how }),
  );
  // Report cluster confirmations only if the policy changed. A dry run or the start of a rollout does not change it.
  if ('reason' in how && !answer.isStaged) for (const one of heard) context.onConfirmation?.(one);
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
      "Makes one policy file of the platform's text and tenants' files, and checks it. Files that the policy has and that are not named stay. Needs no broker.",
    )
    .argument('<policy>', "the platform's text, or a whole policy")
    .argument('<tenant=file...>', "a tenant's id and its file")
    .option('--out <file>', 'where it goes; default standard output')
    .option('--json', 'for programs')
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
        let whole: Uint8Array = await readWhole(context, file, MAX_POLICY_BYTES);
        try {
          for (const [tenant, name] of tenantFiles)
            whole = withTenantFile(
              whole,
              { tenant, bytes: await readWhole(context, name, MAX_TENANT_BYTES) },
              name,
            );
          const { issues } = checkPolicy(whole, { file, tenantFiles, now: Date.now() });
          if (issues.length > 0) throw new PolicyError(issues);
        } catch (cause) {
          if (!(cause instanceof PolicyError)) throw cause;
          throw new CliError(EXIT.failed, `the policy is refused whole:\n${cause.message}`, { cause });
        }
        if (flags.out !== undefined || flags.json !== true) await writeOutput(context, flags.out, [whole]);
        if (flags.json === true)
          await write(context.stdout, json({ content: new TextDecoder().decode(whole) }));
      },
    );
}

function filesByTenant(pairs: readonly string[]): ReadonlyMap<string, string> {
  const files = new Map<string, string>();
  for (const pair of pairs) {
    const [, tenant = '', file = ''] = /^([^=]*)=(.+)$/s.exec(pair) ?? [];
    if (!TENANT_ID.test(tenant) || files.has(tenant))
      throw new CliError(EXIT.usage, `\`${pair}\` is not like payments=payments.yaml, once for each tenant`);
    files.set(tenant, file);
  }
  return files;
}
