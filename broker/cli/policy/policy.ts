/** Defines `lastmile policy`, and its `check`, `explain` and `reload` commands. */

import { type Command, Option } from 'commander';
import { type AskedRequest, AskedRequestError, questionOf } from '../../../policy/decide/explain-question.ts';
import { checkPolicy, type PolicyCheck } from '../../../policy/load/check.ts';
import { MAX_POLICY_BYTES } from '../../../policy/load/load.ts';
import { OPERATIONS, type Operation } from '../../../policy/operations.ts';
import { type ExplainedRequest, explainRequest, explainText } from '../../../policy/replay/explained.ts';
import { formatSourceIssue, type SourceIssue } from '../../../policy/source/source-issue.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import type { PolicyFinding__Output } from '../../proto/gen/lastmile/v1/PolicyFinding.ts';
import { addBlastRadius } from '../audit/review/blast-radius.ts';
import { collect, count } from '../input/arguments.ts';
import { readTextFile, readWhole } from '../input/files.ts';
import { absoluteTime } from '../input/moment.ts';
import { policyOf } from '../input/policy-file.ts';
import { tasks } from '../local/tasks.ts';
import { atControl, type ConnectionFlags, withConnection } from '../shared/connection.ts';
import type { CliContext } from '../shared/context.ts';
import { refuseConnection } from '../shared/dropped.ts';
import { fields, json, printable, write } from '../shared/output.ts';
import { addPolicyComparisons } from './policy-compare.ts';
import { addPolicyReplays } from './policy-replay.ts';
import { addPolicyVersions } from './policy-versions.ts';

interface CheckFlags extends ConnectionFlags {
  readonly online?: boolean;
}

interface ExplainFlags extends ConnectionFlags {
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
  readonly policy?: string;
}

const MAX_FACTS_BYTES = 64 * 1024;

export function addPolicy(program: Command, context: CliContext): void {
  const policy = program.command('policy').description('The policy file.');
  addCheck(policy, context);
  addPolicyComparisons(policy, context);
  addExplain(policy, context);
  addPolicyReplays(policy, context);
  addBlastRadius(policy, context);
  addPolicyVersions(policy, context);
  addReload(policy, context);
}

function addCheck(policy: Command, context: CliContext): void {
  const command = policy
    .command('check')
    .description(
      'Says whether the broker would take this policy file, and where it would not. Needs no broker.',
    )
    .argument('<file>', 'policy file')
    .option('--online', 'ask the broker, which knows what keys there are and which workloads it has seen')
    .addHelpText(
      'after',
      '\nExamples:\n  lastmile policy check .lastmile/policy.yaml\n  lastmile policy check --online .lastmile/policy.yaml\n',
    )
    .action(async (file: string, flags: CheckFlags, asGiven: Command) => {
      if (flags.online !== true) refuseConnection(asGiven, 'without --online no broker is asked');
      const bytes = await readWhole(context, file, MAX_POLICY_BYTES);
      const { issues, warnings, summary } =
        flags.online === true
          ? await checkOnline(context, flags, bytes, file)
          : await checkOffline(bytes, file);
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
            `${file}: right: ${allowRules} allow rules, ${denyRules} deny rules, ${roles} roles\n`,
          );
        }
      }
      if (issues.length > 0)
        throw new CliError(EXIT.failed, `${file} is refused whole: ${issues.length} to correct`);
    });
  withConnection(command, context);
}

async function checkOffline(bytes: Buffer, file: string): Promise<PolicyCheck> {
  const check = checkPolicy(bytes, { file, now: Date.now() });
  if (check.issues.length > 0) return check;
  const { issues, warnings } = await tasks.profileFindings(bytes, file, Date.now());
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
  const found = await atControl(context, flags, (client) => client.admin('CheckPolicy', { content, file }));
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
      'Says what would become of a request now, and everything that keeps it back: rules, freezes, the key, limits, guards, approvals. With --policy, by the rules of that file alone. Uses nothing up. Exit code 0 also when it is denied.',
    )
    .requiredOption('--workload <spiffe-id>', 'who asks')
    .addOption(new Option('--operation <name>', 'for what').choices(OPERATIONS).makeOptionMandatory())
    .option('--key <name>', 'with which key; not for random', '')
    .option('--algorithm <name>', 'JOSE name', '')
    .option('--at <time>', 'when: RFC 3339 or a date; default now', absoluteTime)
    .option('--doubt-ms <n>', 'how far that may be wrong', count)
    .addOption(
      new Option('--content <kind>', 'what is handed in').choices([
        'message',
        'digest',
        'plaintext',
        'ciphertext',
        'typed',
        'none',
      ]),
    )
    .option('--bytes <n>', 'of how many bytes', count)
    .option('--key-version <n>', 'the version that is pinned', count)
    .option(
      '--evidence <kind>',
      'what the identity rests on; repeat for several; default x509-svid',
      collect,
      [],
    )
    .option(
      '--identity <yaml>',
      'in place of --evidence: evidence in detail, a proof, a subject, such as {evidence: [{issuer: github, age: 20m, claims: {ref: refs/heads/main}}], proof: true}',
    )
    .option('--peer <address>', 'where it comes from, without the port')
    .option(
      '--facts <file>',
      'typed signing: what is to be built as conditions see it, JSON or YAML; of a JWT its claims and `lifetime` in seconds',
    )
    .option('--policy <file>', 'decide by this file; needs no broker')
    .addHelpText(
      'after',
      '\nExample:\n  lastmile policy explain --workload spiffe://example.org/ns/payments/sa/api --operation sign --key payments/jwt --algorithm ES256\n',
    )
    .action(async (flags: ExplainFlags, asGiven: Command) => {
      if (flags.policy !== undefined) refuseConnection(asGiven, 'with --policy no broker is asked');
      const decision =
        flags.policy === undefined
          ? await explainOnline(context, flags)
          : await explainFile(context, flags.policy, flags);
      await write(
        context.stdout,
        flags.json === true ? json(decision) : printable(explainText(decision), '\n'),
      );
    });
  withConnection(command, context);
}

async function explainFile(
  context: CliContext,
  file: string,
  flags: ExplainFlags,
): Promise<ExplainedRequest> {
  const policy = await policyOf(context, file);
  try {
    const question = questionOf(await requestFrom(context, flags), { nowMs: Date.now(), doubtMs: 0 });
    return explainRequest(policy, question);
  } catch (error) {
    if (!(error instanceof AskedRequestError)) throw error;
    throw new CliError(EXIT.usage, error.message, { cause: error });
  }
}

async function requestFrom(context: CliContext, flags: ExplainFlags): Promise<AskedRequest> {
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
    facts: flags.facts === undefined ? '' : await readTextFile(context, flags.facts, MAX_FACTS_BYTES),
  };
}

async function explainOnline(context: CliContext, flags: ExplainFlags): Promise<ExplainedRequest> {
  const request = await requestFrom(context, flags);
  const { decision, rule, considered, policyHash, refusals } = await atControl(context, flags, (client) =>
    client.admin('ExplainPolicy', { ...request, evidence: [...request.evidence] }),
  );
  return {
    effect: decision === 'allow' || decision === 'pending' ? decision : 'deny',
    rule,
    policyHash,
    refusals,
    considered: considered.map(({ _forSubject, ...c }) => ({
      ...c,
      effect: c.effect === 'deny' ? 'deny' : 'allow',
    })),
  };
}

function addReload(policy: Command, context: CliContext): void {
  const command = policy
    .command('reload')
    .description(
      'Has the broker read its policy file again. Refused whole if any part is wrong; the old one stays. For operators.',
    )
    .addHelpText('after', '\nExample:\n  lastmile policy reload\n')
    .action(async (flags: ConnectionFlags) => {
      const { policyHash, log } = await atControl(context, flags, (client) =>
        client.admin('ReloadPolicy', {}),
      );
      const text = fields([
        ['policy', policyHash],
        ['log entry', log?.leafIndex],
      ]);
      await write(context.stdout, flags.json === true ? json({ policyHash, log }) : text);
    });
  withConnection(command, context);
}
