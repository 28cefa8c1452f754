/** Defines `lastmile policy test` and `policy diff`, which work on local files without a broker. */

import { dirname, join } from 'node:path';
import type { Command } from 'commander';
import { diffPolicyTexts } from '../../../../policy/diff/diff.ts';
import { foundChanges } from '../../../../policy/diff/diff-access.ts';
import { diffLines } from '../../../../policy/diff/format-diff.ts';
import { endingOverlaps } from '../../../../policy/diff/lasting-overlaps.ts';
import { weakenedLines, weakenedQuorums } from '../../../../policy/diff/weakened-quorums.ts';
import { changeRefusals, readActivePolicy } from '../../../../policy/load/change.ts';
import { MAX_POLICY_BYTES } from '../../../../policy/load/load.ts';
import { loadCases, MAX_CASES_BYTES, runCases } from '../../../../policy/replay/cases.ts';
import { MAX_ISSUES } from '../../../../policy/source/report.ts';
import { formatSourceIssue, type SourceIssue } from '../../../../policy/source/source-issue.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { passkeyFingerprint } from '../../../common/text/passkey-fingerprint.ts';
import { readFileBytes } from '../../input/files.ts';
import { policyOf } from '../../input/policy-file.ts';
import { jsonOption } from '../../shared/common-options.ts';
import type { CliContext } from '../../shared/context.ts';
import { json, printable, write } from '../../shared/output.ts';

export function addPolicyComparisons(policy: Command, context: CliContext): void {
  addTest(policy, context);
  addDiff(policy, context);
}

function addTest(policy: Command, context: CliContext): void {
  policy
    .command('test')
    .description(
      'Run test cases against a policy. Compares each decision with the expected one, including limits. Exits with code 1 if a case fails, or 2 if a file is invalid. Needs no broker.',
    )
    .argument('<file>', 'YAML file of test cases; see docs/guides/write-policy.md')
    .option('--policy <file>', 'policy file (default: the one that the test file names)')
    .addOption(jsonOption())
    .addHelpText(
      'after',
      '\nExample:\n  lastmile policy test policy-cases.yaml --policy .lastmile/policy.yaml\n',
    )
    .action(async (file: string, flags: { policy?: string; json?: boolean }) => {
      const loaded = loadCases(await readFileBytes(context, file, MAX_CASES_BYTES), file);
      if (!loaded.ok) throw invalidFileError(file, loaded.issues);
      const named = loaded.cases.policy === undefined ? undefined : join(dirname(file), loaded.cases.policy);
      const policyFile = flags.policy ?? named;
      if (policyFile === undefined) {
        throw new CliError(EXIT.usage, 'no policy to test: pass --policy, or set `policy:` in the test file');
      }
      const report = runCases(loaded.cases, await policyOf(context, policyFile));
      if (flags.json === true) await write(context.stdout, json({ policy: policyFile, ...report }));
      else {
        for (const { issue } of report.failures)
          await write(context.stdout, `${printable(formatSourceIssue(issue))}\n`);
        await write(context.stdout, `${report.passed} of ${report.cases} cases pass\n`);
      }
      if (report.failures.length > 0)
        throw new CliError(EXIT.failed, `${report.failures.length} of ${report.cases} cases fail`);
    });
}

function addDiff(policy: Command, context: CliContext): void {
  policy
    .command('diff')
    .description(
      'Compare two policy files. Shows the changed rules and fields, and the access that each identity gains or loses. Exits with code 0 even if they differ. Needs no broker.',
    )
    .argument('<old>', 'old policy file')
    .argument('<new>', 'new policy file')
    .addOption(jsonOption())
    .addHelpText('after', '\nExample:\n  lastmile policy diff .lastmile/policy.yaml policy.new.yaml\n')
    .action(async (old: string, next: string, flags: { json?: boolean }) => {
      const [before, after] = [
        await readFileBytes(context, old, MAX_POLICY_BYTES),
        await readFileBytes(context, next, MAX_POLICY_BYTES),
      ];
      const now = Date.now();
      // Both may have been active under a release with fewer checks.
      const oldText = readActivePolicy(before, { file: old, now });
      const newText = readActivePolicy(after, { file: next, now });
      const result = diffPolicyTexts(oldText, newText, undefined, now);
      if (!result.ok) throw invalidFileError(result.issues[0]?.file ?? next, result.issues);
      for (const issue of changeRefusals(oldText, newText, { file: next, now }).slice(0, MAX_ISSUES)) {
        context.warn?.(`a broker refuses this change: ${formatSourceIssue(issue)}`);
      }
      const ending = endingOverlaps(oldText, newText, now);
      const diff = ending.length === 0 ? result.diff : { ...result.diff, endingOverlaps: ending };
      const weakened = oldText.loaded.governance ? [] : weakenedQuorums(oldText, newText, now);
      const text = [...diffLines(diff, passkeyFingerprint), ...weakenedLines(weakened)]
        .map((line) => `${printable(line)}\n`)
        .join('');
      const report = {
        ...diff,
        access: foundChanges(diff),
        partialAccess: undefined,
        weakened: weakened.map(({ rule, reasons }) => ({ rule, reasons })),
      };
      await write(context.stdout, flags.json === true ? json(report) : text);
    });
}

function invalidFileError(file: string, issues: readonly SourceIssue[]): CliError {
  return new CliError(EXIT.usage, `${file} is invalid:\n${issues.map(formatSourceIssue).join('\n')}`);
}
