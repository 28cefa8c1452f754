/** Defines `lastmile tenants`, which manages tenants' policy files and lists the owners of keys and rules. */

import { hash } from 'node:crypto';
import type { Command } from 'commander';
import { diffPolicies } from '../../../policy/diff/diff.ts';
import { gainsOf, type PolicyGains, UNKNOWN_GAINS } from '../../../policy/diff/gains.ts';
import { loadWithFindings, MAX_POLICY_BYTES } from '../../../policy/load/load.ts';
import { TENANT_ID } from '../../../policy/schema/tenant-schema.ts';
import { formatSourceIssue, PolicyError } from '../../../policy/source/source-issue.ts';
import { composePolicy } from '../../../policy/tenants/compose.ts';
import { MAX_TENANT_BYTES, splitPolicy, withTenantFile } from '../../../policy/tenants/parts.ts';
import { lastmileLine, withOptions } from '../../base/command-hint.ts';
import type { ControlClient } from '../../client/control-client.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { isDenial } from '../../evidence/shared/denied-request.ts';
import type { Confirmation__Output } from '../../proto/gen/lastmile/v1/Confirmation.ts';
import type { SetTenantPolicyResponse__Output } from '../../proto/gen/lastmile/v1/SetTenantPolicyResponse.ts';
import { readBase, recordBase, requireCurrent } from '../broker-files/file-base.ts';
import { readFileBytes, writeOutput } from '../input/files.ts';
import { warnOfFindings } from '../input/policy-file.ts';
import { WAIT_OPTION } from '../input/request-options.ts';
import { CONTROL } from '../runner/connections.ts';
import { commandsOf, type Input } from '../runner/runner.ts';
import { OUT, REASON } from '../shared/common-options.ts';
import type { CliContext } from '../shared/context.ts';
import type { FlagsOf } from '../shared/options.ts';
import { fields, json, printable, printableFile, table, write } from '../shared/output.ts';
import { gainsFieldIfAny } from '../shared/policy-gains.ts';
import { openApproval, waitForVotes } from '../shared/votes.ts';
import { CHANGE_TIMEOUT_SECONDS } from './policy/proposal.ts';

const TENANT = {
  '--tenant <id>': 'tenant ID; operators need it, and owners default to their own tenant',
} as const;
const FILE = { '<file>': "the tenant's policy file" } as const;

type FileInput = Input<{ file: string }, FlagsOf<typeof TENANT>>;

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
  commandsOf(tenants, context)('list', {
    description: 'List tenants with their prefixes, members and limits. An owner sees only its own tenant.',
    examples: ['lastmile tenants list'],
    connection: CONTROL,
    run: async (client) => (await client.admin('ListOwners', {})).tenants,
    text(all) {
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
      return texts.join('\n') || 'there are no tenants\n';
    },
  });
}

function addOwners(tenants: Command, context: CliContext): void {
  commandsOf(tenants, context)('owners', {
    description:
      'List the owner of every key and rule. The owner is the `owner` field in the policy, or else the tenant.',
    options: { '--orphans': 'list only keys and rules without an owner' },
    examples: ['lastmile tenants owners --orphans'],
    connection: CONTROL,
    async run(client, { flags }) {
      const { keys, rules } = await client.admin('ListOwners', {});
      return [
        ...keys.map((one) => ({ kind: 'key', ...one })),
        ...rules.map((one) => ({ kind: 'rule', ...one })),
      ].filter(({ owner }) => flags.orphans !== true || owner === '');
    },
    text(all, { flags }) {
      if (all.length === 0) return `there are no ${flags.orphans ? 'orphans' : 'keys and no rules'}\n`;
      const rows = all.map(({ kind, name, owner }) => [kind, name, owner || '(nobody)']);
      return table(['KIND', 'NAME', 'OWNER'], rows);
    },
  });
}

function addShow(tenants: Command, context: CliContext): void {
  commandsOf(tenants, context)('show', {
    description: "Print a tenant's active policy file.",
    options: { ...TENANT, ...OUT },
    examples: ['lastmile tenants show --out payments.yaml'],
    connection: CONTROL,
    run: (client, { flags }) => client.admin('GetTenantPolicy', { tenant: flags.tenant ?? '' }),
    data: ({ content }, { flags }) => (flags.out === undefined ? printableFile(content.toString()) : content),
    json: ({ content, ...about }) => ({ ...about, content: content.toString() }),
    verdict: ({ content }, { flags: { out } }) => out && recordBase(context, out, content),
  });
}

function addCheck(tenants: Command, context: CliContext): void {
  commandsOf(tenants, context)('check', {
    description:
      "Validate a tenant's policy file. The broker also checks that it stays within the tenant's scope and limits.",
    arguments: FILE,
    options: TENANT,
    examples: ['lastmile tenants check payments.yaml'],
    connection: CONTROL,
    prepare: readTenantFile,
    run: (client, input) => submitPolicy(client, input, { dryRun: true }),
    async text({ tenant, warnings }, { args }) {
      await printWarnings(context, warnings);
      return `${args.file}: valid for ${tenant}\n`;
    },
    json: ({ tenant, warnings }) => ({ tenant, warnings }),
  });
}

function addApply(tenants: Command, context: CliContext): void {
  commandsOf(tenants, context)('apply', {
    description:
      "Replace a tenant's active policy file. If the change needs votes, repeat the command once they are cast.",
    arguments: FILE,
    options: { ...REASON, ...TENANT, ...WAIT_OPTION },
    examples: ['lastmile tenants apply payments.yaml --reason "CHG-7: the new API signs"'],
    connection: CONTROL,
    timeoutSeconds: CHANGE_TIMEOUT_SECONDS,
    prepare: readTenantFile,
    run: applyFile,
    async text(answer) {
      await printWarnings(context, answer.warnings);
      return fields([
        ['tenant', answer.tenant],
        ['policy', answer.policyHash],
        ['log entry', answer.log?.leafIndex],
        gainsFieldIfAny(answer.gains),
      ]);
    },
    json({ tenant, policyHash, warnings, log, gains, unchanged }) {
      return { tenant, policyHash, warnings, log, gains, changed: !unchanged };
    },
  });
}

async function applyFile(
  client: ControlClient,
  input: FileInput &
    Input<unknown, FlagsOf<typeof REASON & typeof WAIT_OPTION>> & { readonly prepared: Buffer },
): Promise<SetTenantPolicyResponse__Output> {
  const { context, flags, prepared: content } = input;
  const { file } = input.args;
  const bound = await checkedBase(client, input);
  const submit = () => submitPolicy(client, input, { reason: flags.reason, ...bound });
  const answer = await submit().catch(async (error: unknown) => {
    const approval = openApproval(error);
    if (approval === undefined || !flags.waitForApproval) throw error;
    await waitForVotes({ client, context }, approval, flags.waitForApproval);
    return await submit();
  });
  await recordBase(context, file, content);
  return answer;
}

/** A role that may not read the tenant's file cannot have made its own from that. @throws CliError if it is outdated */
async function checkedBase(
  client: ControlClient,
  { context, args: { file }, flags, prepared: content }: FileInput & { readonly prepared: Buffer },
): Promise<{ base?: string }> {
  const base = await readBase(context, file);
  if (base === undefined) return {};
  const active = await client
    .admin('GetTenantPolicy', { tenant: flags.tenant ?? '' })
    .catch((error: unknown) => {
      if (!isDenial(error)) throw error;
    });
  if (active === undefined) return {};
  const show = withOptions(lastmileLine`tenants show --out FILE`, { tenant: flags.tenant });
  requireCurrent(context, file, { base, active: active.content, content }, show);
  return { base: `sha256:${hash('sha256', active.content)}` };
}

async function readTenantFile({ context, args: { file } }: FileInput): Promise<Buffer> {
  const content = await readFileBytes(context, file, MAX_TENANT_BYTES);
  if (content.length > 0) return content;
  // Empty input usually comes from a broken pipe, and would remove all of the tenant's rules.
  throw new CliError(
    EXIT.usage,
    `\`${file}\` is empty: a file without rules must still contain \`version: 1\``,
  );
}

async function submitPolicy(
  client: ControlClient,
  { context, args: { file }, flags, prepared: content }: FileInput & { readonly prepared: Buffer },
  how: { readonly dryRun: true } | { readonly reason: string; readonly base?: string },
): Promise<SetTenantPolicyResponse__Output> {
  const confirmations: Confirmation__Output[] = [];
  client.onConfirmation = (one) => confirmations.push(one);
  const answer = await client.admin('SetTenantPolicy', { tenant: flags.tenant ?? '', content, file, ...how });
  // Report cluster confirmations only if the policy changed. A dry run or the start of a rollout does not change it.
  if ('reason' in how) for (const one of confirmations) context.onConfirmation?.(one);
  return answer;
}

async function printWarnings(
  context: CliContext,
  warnings: SetTenantPolicyResponse__Output['warnings'],
): Promise<void> {
  for (const { expected: _expected, nearest: _nearest, ...warning } of warnings) {
    await write(context.stderr, `warning: ${printable(formatSourceIssue(warning))}\n`);
  }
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
          // Only a broker knows which findings its active policy has.
          const now = Date.now();
          const { issues, tolerated } = loadWithFindings(
            composePolicy(whole, { file, tenantFiles }, MAX_POLICY_BYTES),
            { now },
          );
          if (issues.length > 0) throw new PolicyError(issues);
          warnOfFindings(context, flags.out ?? file, tolerated);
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
  const lenient = { isInForce: true };
  const compared = diffPolicies(before, composed, { before: lenient, after: lenient, now: Date.now() });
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
