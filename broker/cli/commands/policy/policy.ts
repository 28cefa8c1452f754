/** Defines `lastmile policy`, and its `reload` command. */

import type { Command } from 'commander';
import { CONTROL } from '../../runner/connections.ts';
import { commandsOf } from '../../runner/runner.ts';
import type { CliContext } from '../../shared/context.ts';
import { fields } from '../../shared/output.ts';
import { gainsFieldIfAny } from '../../shared/policy-gains.ts';
import { addBlastRadius } from './blast-radius.ts';
import { checkReloaded } from './overlay-policy.ts';
import { addActivate } from './policy-activate.ts';
import { addApply, addPropose } from './policy-apply.ts';
import { addCheck } from './policy-check.ts';
import { addPolicyComparisons } from './policy-compare.ts';
import { addExplain } from './policy-explain.ts';
import { addPolicyLimits } from './policy-limits.ts';
import { addPolicyReplays } from './policy-replay.ts';
import { addPolicyStages } from './policy-stages.ts';
import { addPolicyTrust } from './policy-trust.ts';
import { addPolicyVersions } from './policy-versions.ts';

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
  addApply(policy, context);
  addPropose(policy, context);
  addActivate(policy, context);
  addPolicyStages(policy, context);
  addReload(policy, context);
}

function addReload(policy: Command, context: CliContext): void {
  commandsOf(policy, context)('reload', {
    description:
      'Reload the policy file. If any part of it is invalid, the previous policy stays active. For operators.',
    examples: ['lastmile policy reload'],
    connection: CONTROL,
    async run(client, input) {
      const { policyHash, warning, gains, unchanged, log } = await client.admin('ReloadPolicy', {});
      await checkReloaded(client, input, policyHash);
      return {
        policyHash,
        log,
        warning: warning || undefined,
        gains: gains ?? undefined,
        changed: !unchanged,
      };
    },
    text: ({ policyHash, log, warning, gains }) =>
      fields([
        ['policy', policyHash],
        ['log entry', log?.leafIndex],
        ['warning', warning],
        gainsFieldIfAny(gains),
      ]),
  });
}
