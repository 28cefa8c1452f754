/** Defines `lastmile policy`, and its `check`, `explain` and `reload` commands. */

import { resolve } from 'node:path';
import { type Command, Option } from 'commander';
import {
  buildExplainQuery,
  type DescribedRequest,
  ExplainQueryError,
} from '../../../../policy/decide/explain-query.ts';
import { describeCheck, type PolicyCheck } from '../../../../policy/load/check.ts';
import { loadComposed, MAX_POLICY_BYTES, type PolicyOptions } from '../../../../policy/load/load.ts';
import { contextEntries, contextOf } from '../../../../policy/names/request-context.ts';
import { OPERATIONS, type Operation } from '../../../../policy/operations.ts';
import { type ExplainedRequest, explainRequest, explainText } from '../../../../policy/replay/explain.ts';
import { formatSourceIssue, type SourceIssue } from '../../../../policy/source/source-issue.ts';
import { composePolicy } from '../../../../policy/tenants/compose.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { PolicyFinding__Output } from '../../../proto/gen/lastmile/v1/PolicyFinding.ts';
import { collect, count } from '../../input/arguments.ts';
import { withContextOptions } from '../../input/context-options.ts';
import { encryptionContextOption } from '../../input/encryption-options.ts';
import { readFileBytes, readTextFile } from '../../input/files.ts';
import { policyOf } from '../../input/policy-file.ts';
import { absoluteTime } from '../../input/time.ts';
import { type ConnectionFlags, withConnection, withControlClient } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { lazy } from '../../shared/lazy.ts';
import { fields, json, printable, write } from '../../shared/output.ts';
import { gainsFieldIfAny } from '../../shared/policy-gains.ts';
import { rejectConnectionOptions } from '../../shared/unused-options.ts';
import { addBlastRadius } from './blast-radius.ts';
import { type EntryReference, entryReference, explainEntry, explainedOf } from './explain-entry.ts';
import { addPolicyComparisons } from './policy-compare.ts';
import { addPolicyLimits } from './policy-limits.ts';
import { addPolicyReplays } from './policy-replay.ts';
import { addPolicyTrust } from './policy-trust.ts';
import { addPolicyVersions } from './policy-versions.ts';

interface CheckFlags extends ConnectionFlags {
  readonly online?: boolean;
  readonly config?: string;
}

interface ExplainFlags extends ConnectionFlags {
  readonly entry?: EntryReference;
  readonly workload: string;
  readonly key: string;
  readonly operation: Operation;
  readonly algorithm?: string;
  readonly at?: string;
  readonly doubtMs?: number;
  readonly content?: string;
  readonly bytes?: number;
  readonly keyVersion?: number;
  readonly evidence: readonly string[];
  readonly identity?: string;
  readonly peer?: string;
  readonly facts?: string;
  readonly emergency?: boolean;
  readonly encryptionContext?: Record<string, string>;
  readonly policy?: string;
}

const MAX_FACTS_BYTES = 64 * 1024;

const profileFindings = lazy(
  async () => (await import('../../../server/policy/profile-check.ts')).profileFindings,
);

export function addPolicy(program: Command, context: CliContext): void {
  const policy = program.command('policy').description('Check, test and activate the policy.');
  addCheck(policy, context);
  addPolicyComparisons(policy, context);
  addExplain(policy, context);
  addPolicyReplays(policy, context);
  addBlastRadius(policy, context);
  addPolicyLimits(policy, context);
  addPolicyTrust(policy, context);
  addPolicyVersions(policy, context);
  addReload(policy, context);
}

function addCheck(policy: Command, context: CliContext): void {
  const command = policy
    .command('check')
    .description('Validate a policy file and show the position of each error. Needs no broker.')
    .argument('<file>', 'policy file')
    .option(
      '--online',
      'validate on the broker, which also checks against its keys and the workloads it has seen',
    )
    .addOption(
      new Option(
        '--config <file>',
        "also check against this lastmile.yaml's trust domain and administrators",
      ).conflicts('online'),
    )
    .addHelpText(
      'after',
      '\nExamples:\n  lastmile policy check .lastmile/policy.yaml\n  lastmile policy check --online .lastmile/policy.yaml\n',
    )
    .action(async (file: string, flags: CheckFlags, asGiven: Command) => {
      if (flags.online !== true)
        rejectConnectionOptions(asGiven, 'the broker is contacted only with --online');
      const bytes = await readFileBytes(context, file, MAX_POLICY_BYTES);
      const { issues, warnings, summary } =
        flags.online === true
          ? await checkOnline(context, flags, bytes, file)
          : await checkOffline(bytes, file, await configuredOptions(context, flags.config));
      if (flags.json === true) {
        await write(context.stdout, json({ issues, warnings, summary: summary ?? null }));
      } else {
        for (const issue of issues) await write(context.stderr, `${printable(formatSourceIssue(issue))}\n`);
        for (const warning of warnings)
          await write(context.stderr, `warning: ${printable(formatSourceIssue(warning))}\n`);
        if (summary !== undefined) {
          const { allowRules, denyRules, roles } = summary;
          await write(
            context.stdout,
            `${file}: valid: ${allowRules} allow rules, ${denyRules} deny rules, ${roles} roles\n`,
          );
        }
      }
      if (issues.length > 0)
        throw new CliError(
          EXIT.failed,
          `${file} is invalid: ${issues.length} ${issues.length === 1 ? 'error' : 'errors'}`,
        );
    });
  withConnection(command, context);
}

/** Reads none of the files that the configuration names, because the policy may not be in place yet. */
async function configuredOptions(context: CliContext, file: string | undefined): Promise<PolicyOptions> {
  if (file === undefined) return {};
  const { MAX_CONFIG_BYTES, parseConfig } = await import('../../../server/config/config.ts');
  const bytes = await readFileBytes(context, file, MAX_CONFIG_BYTES);
  const { administrators, trustDomain, peopleCa } = parseConfig(bytes, { file: resolve(context.cwd, file) });
  return { administrators, trustDomain, peoplePrefix: peopleCa?.prefix };
}

async function checkOffline(bytes: Buffer, file: string, options: PolicyOptions): Promise<PolicyCheck> {
  const composed = composePolicy(bytes, { file }, MAX_POLICY_BYTES);
  const loaded = loadComposed(composed, { ...options, file, now: Date.now() });
  const check = describeCheck(loaded, options);
  if (check.issues.length > 0) return check;
  if (loaded.certificateProfiles.length === 0) return check;
  const { issues, warnings } = await profileFindings(composed, loaded, Date.now());
  return {
    issues,
    warnings: [...check.warnings, ...warnings],
    summary: issues.length === 0 ? check.summary : undefined,
  };
}

async function checkOnline(
  context: CliContext,
  flags: ConnectionFlags,
  content: Buffer,
  file: string,
): Promise<PolicyCheck> {
  const found = await withControlClient(context, flags, (client) =>
    client.admin('CheckPolicy', { content, file }),
  );
  const { allowRules, denyRules, roles } = found;
  const issues = found.issues.map(issueOf);
  return {
    issues,
    warnings: found.warnings.map(issueOf),
    summary: issues.length > 0 ? undefined : { allowRules, denyRules, roles },
  };
}

function issueOf({ expected, nearest, ...found }: PolicyFinding__Output): SourceIssue {
  return {
    ...found,
    ...(expected === '' ? {} : { expected }),
    ...(nearest === '' ? {} : { nearest }),
  };
}

function addExplain(policy: Command, context: CliContext): void {
  const command = policy
    .command('explain')
    .description(
      'Explain the decision on a logged or a described request. With --entry, uses the audit entry and the policy of that time, and exits with code 5 if the log lacks the details. With --workload and --operation, lists everything that would block the request: rules, freezes, key state, limits, guards and approvals. With --policy, evaluates only the rules in that file. This is a dry run and consumes nothing. Exits with code 0 even if the request would be denied.',
    )
    .option('--workload <spiffe-id>', 'SPIFFE ID of the calling workload')
    .addOption(new Option('--operation <name>', 'requested operation').choices(OPERATIONS))
    .option('--key <name>', 'key name; omit for random', '')
    .option('--algorithm <name>', 'JOSE algorithm name', '')
    .option('--at <time>', 'time of the request: RFC 3339 or a date (default: now)', absoluteTime)
    .option('--doubt-ms <n>', 'clock uncertainty to assume, in milliseconds', count)
    .addOption(
      new Option('--content <kind>', 'type of input in the request').choices([
        'message',
        'digest',
        'plaintext',
        'ciphertext',
        'typed',
        'payload',
        'none',
      ]),
    )
    .option('--bytes <n>', 'size of the input in bytes', count)
    .option('--key-version <n>', 'key version that the request pins', count)
    .option(
      '--evidence <kind>',
      "type of the workload's evidence (repeatable); defaults to x509-svid",
      collect,
      [],
    )
    .option(
      '--identity <yaml>',
      'detailed evidence, proof and subject, instead of --evidence; for example {evidence: [{issuer: github, age: 20m, claims: {ref: refs/heads/main}}], proof: true}',
    )
    .option('--peer <address>', 'source IP address, without a port')
    .option(
      '--facts <file>',
      'for typed signing, a JSON or YAML file with the fields that conditions inspect; for a JWT, its claims and `lifetime` in seconds',
    )
    .option('--emergency', 'the request asks for emergency access')
    .addOption(encryptionContextOption("pair in the request's encryption context"))
    .option('--policy <file>', 'evaluate this policy file instead of calling the broker')
    .addHelpText(
      'after',
      '\nExample:\n  lastmile policy explain --workload spiffe://example.org/ns/payments/sa/api --operation sign --key payments/jwt --algorithm ES256\n',
    )
    .action(async (flags: ExplainFlags, asGiven: Command) => {
      if (flags.entry !== undefined) return await explainEntry(context, flags, flags.entry);
      if (flags.workload === undefined || flags.operation === undefined)
        throw new CliError(EXIT.usage, 'either --entry, or both --workload and --operation, are required');
      if (flags.policy !== undefined) rejectConnectionOptions(asGiven, '--policy does not contact a broker');
      const decision =
        flags.policy === undefined
          ? await explainOnline(context, flags)
          : await explainFile(context, flags.policy, flags);
      await write(
        context.stdout,
        flags.json === true ? json(decision) : printable(explainText(decision), '\n'),
      );
    });
  const describing = withContextOptions(command).options.map((option) => option.attributeName());
  command.addOption(
    new Option(
      '--entry <number[@origin]>',
      'audit entry to explain, as a denial prints it; needs Audit.Query',
    )
      .argParser(entryReference)
      .conflicts(describing),
  );
  withConnection(command, context);
}

async function explainFile(
  context: CliContext,
  file: string,
  flags: ExplainFlags,
): Promise<ExplainedRequest> {
  const policy = await policyOf(context, file);
  try {
    const query = buildExplainQuery(await requestFrom(context, flags), {
      nowMs: Date.now(),
      uncertaintyMs: 0,
    });
    return explainRequest(policy, query);
  } catch (error) {
    if (!(error instanceof ExplainQueryError)) throw error;
    throw new CliError(EXIT.usage, error.message, { cause: error });
  }
}

async function requestFrom(context: CliContext, flags: ExplainFlags): Promise<DescribedRequest> {
  return {
    workload: flags.workload,
    key: flags.key,
    operation: flags.operation,
    algorithm: flags.algorithm ?? '',
    at: flags.at ?? '',
    clockDoubtMs: flags.doubtMs ?? 0,
    content: flags.content ?? '',
    bytes: flags.bytes ?? 0,
    version: flags.keyVersion ?? 0,
    evidence: flags.evidence,
    identity: flags.identity ?? '',
    peerAddress: flags.peer ?? '',
    context: contextOf(flags),
    ...(flags.emergency && { emergency: true }),
    encryptionContext: flags.encryptionContext ?? {},
    facts: flags.facts === undefined ? '' : await readTextFile(context, flags.facts, MAX_FACTS_BYTES),
  };
}

async function explainOnline(context: CliContext, flags: ExplainFlags): Promise<ExplainedRequest> {
  const request = await requestFrom(context, flags);
  const response = await withControlClient(context, flags, (client) =>
    client.admin('ExplainPolicy', {
      ...request,
      evidence: [...request.evidence],
      context: Object.fromEntries(contextEntries(contextOf(flags))),
    }),
  );
  return explainedOf(response);
}

function addReload(policy: Command, context: CliContext): void {
  const command = policy
    .command('reload')
    .description(
      'Reload the policy file. If any part of it is invalid, the previous policy stays active. For operators.',
    )
    .addHelpText('after', '\nExample:\n  lastmile policy reload\n')
    .action(async (flags: ConnectionFlags) => {
      const { policyHash, warning, gains, unchanged, log } = await withControlClient(
        context,
        flags,
        (client) => client.admin('ReloadPolicy', {}),
      );
      const { checkReloaded } = await import('./overlay-policy.ts');
      await checkReloaded(context, flags, policyHash);
      const text = fields([
        ['policy', policyHash],
        ['log entry', log?.leafIndex],
        ['warning', warning],
        gainsFieldIfAny(gains),
      ]);
      await write(
        context.stdout,
        flags.json === true
          ? json({
              policyHash,
              log,
              ...(warning && { warning }),
              ...(gains && { gains }),
              changed: !unchanged,
            })
          : text,
      );
    });
  withConnection(command, context);
}
