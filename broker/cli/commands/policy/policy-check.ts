/** Defines `lastmile policy check`, which validates a policy file locally or on the broker. */

import { resolve } from 'node:path';
import type { Command } from 'commander';
import { describeCheck, type PolicyCheck } from '../../../../policy/load/check.ts';
import { loadComposed, MAX_POLICY_BYTES, type PolicyOptions } from '../../../../policy/load/load.ts';
import { MAX_ISSUES } from '../../../../policy/source/report.ts';
import { formatSourceIssue, type SourceIssue } from '../../../../policy/source/source-issue.ts';
import { composePolicy } from '../../../../policy/tenants/compose.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { PolicyFinding__Output } from '../../../proto/gen/lastmile/v1/PolicyFinding.ts';
import { readFileBytes } from '../../input/files.ts';
import { CONTROL, onDemand } from '../../runner/connections.ts';
import { commandsOf } from '../../runner/runner.ts';
import type { CliContext } from '../../shared/context.ts';
import { lazy } from '../../shared/lazy.ts';
import { printable, write } from '../../shared/output.ts';
import { rejectConnectionOptions } from '../../shared/unused-options.ts';
import { checkSummary } from './check-summary.ts';

const profileFindings = lazy(
  async () => (await import('../../../server/policy/profile-check.ts')).profileFindings,
);

export function addCheck(policy: Command, context: CliContext): void {
  commandsOf(policy, context)('check', {
    description: 'Validate a policy file and show the position of each error. Needs no broker.',
    arguments: { '<file>': 'policy file' },
    options: {
      '--online': 'validate on the broker, which also checks against its keys and the workloads it has seen',
      '--config <file>': {
        help: "also check against this lastmile.yaml's trust domain and administrators",
        conflicts: ['online'],
      },
    },
    examples: [
      'lastmile policy check .lastmile/policy.yaml',
      'lastmile policy check --online .lastmile/policy.yaml',
    ],
    connection: onDemand(CONTROL),
    prepare({ args, flags, command }) {
      if (!flags.online) rejectConnectionOptions(command, 'the broker is contacted only with --online');
      return readFileBytes(context, args.file, MAX_POLICY_BYTES);
    },
    async run(connect, { args: { file }, flags, prepared: bytes }) {
      if (flags.online) return connect((client) => checkOnline(client, bytes, file));
      return checkOffline(bytes, file, await configuredOptions(context, flags.config));
    },
    async text({ issues, warnings, summary }, { args }) {
      // As from a compiler, the findings go to standard error.
      const lines = [
        ...issues.map(formatSourceIssue),
        ...warnings.map((one) => `warning: ${formatSourceIssue(one)}`),
      ];
      for (const line of lines) await write(context.stderr, `${printable(line)}\n`);
      if (summary === undefined) return '';
      const { allowRules, denyRules, roles } = summary;
      return `${args.file}: valid: ${allowRules} allow rules, ${denyRules} deny rules, ${roles} roles\n`;
    },
    brief: (check, { args }) => checkSummary(args.file, check),
    json: ({ issues, warnings, summary = null }) => ({ issues, warnings, summary }),
    omissions({ issues, omittedWarnings = 0 }) {
      const advice = 'correct these, and check again';
      if (issues.length === MAX_ISSUES) return [{ what: 'any further errors', advice }];
      return [{ what: 'further warnings', count: omittedWarnings, advice }];
    },
    verdict({ issues: { length } }, { args }) {
      if (length === 0) return;
      throw new CliError(
        EXIT.failed,
        `${args.file} is invalid: ${length} ${length === 1 ? 'error' : 'errors'}`,
      );
    },
  });
}

/** Reads none of the files that the configuration names, because the policy may not be in place yet. */
async function configuredOptions(context: CliContext, file: string | undefined): Promise<PolicyOptions> {
  if (file === undefined) return {};
  const { MAX_CONFIG_BYTES, parseConfig } = await import('../../../server/config/config.ts');
  const bytes = await readFileBytes(context, file, MAX_CONFIG_BYTES);
  const { administrators, trustDomain, trustDomains, peopleCa } = parseConfig(bytes, {
    file: resolve(context.cwd, file),
  });
  const served = [trustDomain, ...trustDomains.map(({ name }) => name)];
  return { administrators, trustDomains: served, peoplePrefix: peopleCa?.prefix };
}

async function checkOffline(bytes: Buffer, file: string, options: PolicyOptions): Promise<PolicyCheck> {
  const composed = composePolicy(bytes, { file }, MAX_POLICY_BYTES);
  const loaded = loadComposed(composed, { ...options, file, now: Date.now() });
  const check = describeCheck(loaded, options);
  if (check.issues.length > 0) return check;
  if (loaded.certificateProfiles.length === 0) return check;
  const { issues, warnings } = await profileFindings(composed, loaded, Date.now());
  return {
    ...check,
    issues,
    warnings: [...check.warnings, ...warnings],
    summary: issues.length === 0 ? check.summary : undefined,
  };
}

async function checkOnline(client: ControlClient, content: Buffer, file: string): Promise<PolicyCheck> {
  const found = await client.admin('CheckPolicy', { content, file });
  const { allowRules, denyRules, roles } = found;
  const issues = found.issues.map(issueOf);
  return {
    issues,
    warnings: found.warnings.map(issueOf),
    omittedWarnings: found.omittedWarnings,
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
