/** Implements `lastmile client sso`. Each step is idempotent, and the policy that grants access comes last. */

import { existsSync } from 'node:fs';
import { chmod } from 'node:fs/promises';
import { basename } from 'node:path';
import { formatYaml } from '../../../../../policy/source/edit.ts';
import { lastmileLine } from '../../../../base/command-hint.ts';
import type { ControlClient } from '../../../../client/control-client.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import { replaceFile } from '../../../../common/fs/replace-file.ts';
import { requireDelivered, stepsText } from '../../../broker-files/remaining-steps.ts';
import type { Answer } from '../../../runner/answer.ts';
import type { Input } from '../../../runner/runner.ts';
import type { CliContext } from '../../../shared/context.ts';
import { fields } from '../../../shared/output.ts';
import { gainsField } from '../../../shared/policy-gains.ts';
import { writeFiles } from '../../../shared/write-files.ts';
import { proposalText } from '../../policy/proposal.ts';
import { fileStep } from '../../workload/client-files.ts';
import { isLocal } from '../../workload/connection-settings.ts';
import { DRY_RUN_TEXT } from '../../workload/flags.ts';
import {
  activationStep,
  changeConfig,
  configHeading,
  configNotActive,
  type Instance,
  isConfigFirst,
  openInstance,
  policyStep,
} from '../../workload/instance.ts';
import { readClientSecret } from './client-secret.ts';
import { PEOPLE_KEY, type SsoFlags } from './flags.ts';
import { planGrants } from './grants.ts';
import { planPeopleCa } from './people-ca.ts';
import { type LoginProfile, planLoginProfile } from './profiles.ts';
import { planTrust, type Trust } from './trust.ts';

export async function setUpSso(
  client: ControlClient,
  { flags, context, say }: Input<unknown, SsoFlags>,
): Promise<Answer> {
  const { dryRun = false } = flags;
  const secret = await readClientSecret(context, flags);
  const instance = await openInstance(context, flags.instance, client);
  const { steps } = instance;
  const trust = await planTrust(context, instance, flags);
  const ca = await planPeopleCa(client, trust.caFile);
  const preview = await planGrants(instance, trust, flags, ca.preview);
  const profiles: LoginProfile[] = [];
  for (const role of new Set(flags.role.map((one) => one.role))) {
    profiles.push(planLoginProfile(context, instance, flags, trust.prefix, role, secret));
  }

  const policyChanges = { ...preview.added };
  if (policyChanges.certificateProfiles)
    policyChanges.certificateProfiles = policyChanges.certificateProfiles.map((one) => ({
      ...one,
      issuer: `(the content of ${trust.caFile})`,
    }));
  const policyLines = [policyStep(instance), ...formatYaml(policyChanges).trimEnd().split('\n')];
  const configStep = [configHeading(instance), ...trust.changes];
  const plan = fields([
    [
      'groups',
      flags.role.map(({ group, role }) => `${JSON.stringify(group)} logs in as ${trust.prefix}/${role}/*`),
    ],
    ['key', ca.isNewKey ? `create ${PEOPLE_KEY} (sign, ES256)` : `keep ${PEOPLE_KEY}`],
    ['people CA', fileStep(trust.caFile)],
    ['profiles', profiles.map(({ step, file }) => `${step} ${file}`)],
    ['configuration', trust.changes.length > 0 ? configStep : 'keep'],
    ['policy', Object.keys(policyChanges).length > 0 ? policyLines : 'keep'],
    ['other groups', preview.otherRules[0] && `keep the rules ${preview.otherRules.join(', ')}`],
    gainsField(preview.gains),
  ]);
  await say(plan);
  const local = profiles.flatMap(({ addresses }) => addresses).find(isLocal);
  if (local)
    context.warn?.(`${local} works only on this host: give --target and --control that people can reach`);
  warnOfAdvised(context, trust);
  const result = {
    key: PEOPLE_KEY,
    isNewKey: ca.isNewKey,
    certificate: trust.caFile,
    profiles: profiles.map(({ file }) => file),
    configChanges: trust.changes,
    policyChanges,
    gains: preview.gains,
    changed: hasChanges(trust, profiles, policyChanges),
    dryRun,
  };
  if (dryRun) return { json: result, text: () => DRY_RUN_TEXT };

  const caPem = await ca.create();
  for (const { step, file, content } of profiles) {
    if (step === 'create') await writeFiles([[file, content]]);
    // A replaced file keeps its mode.
    if (step === 'update' && flags.clientSecretFile !== undefined) await chmod(file, 0o600);
    if (step === 'update') await replaceFile(file, content);
  }
  const grants = ca.isNewKey ? await planGrants(instance, trust, flags, caPem) : preview;
  await applyTrust(instance, trust, caPem);
  const proposal = await grants.apply('set up single sign-on');
  const next = profiles.map(
    ({ name, trustBundle }) =>
      `Each person needs client/${name}.json${trustBundle ? ` and ${trustBundle}` : ''}, and then runs: ${lastmileLine`login --as ${name}`}\n`,
  );
  const text = `\n${proposal ? proposalText(proposal) : stepsText(steps) || 'Done.\n'}${next.join('')}`;
  return {
    json: { ...result, proposal, nextSteps: [...steps] },
    text: () => text,
    verdict: () => requireDelivered(instance, steps),
  };
}

function hasChanges(trust: Trust, profiles: readonly LoginProfile[], policyChanges: object): boolean {
  // A new key always comes with a new certificate.
  if (!existsSync(trust.caFile)) return true;
  if (profiles.some(({ step }) => step !== 'keep')) return true;
  return trust.changes.length > 0 || Object.keys(policyChanges).length > 0;
}

function warnOfAdvised(context: CliContext, { advised }: Trust): void {
  if (advised.length === 0) return;
  context.warn?.(
    `for people in many groups or without an email address, set these in each broker's lastmile.yaml: ${advised.join('; ')}`,
  );
}

async function applyTrust(instance: Instance, trust: Trust, caPem: string): Promise<void> {
  const { changes, caFile } = trust;
  const problem = 'the policy cannot be proposed until the broker has the new settings';
  if (instance.overlay || instance.remote) {
    const inputs = [...trust.inputs, { setting: basename(caFile), file: caFile, text: caPem }];
    await changeConfig(instance, { ...trust, inputs: changes.length > 0 ? inputs : [] });
    if (isConfigFirst(instance)) throw configNotActive(instance, problem);
    return;
  }
  if (changes.length === 0) return;
  if (!instance.mustPropose) return changeConfig(instance, trust);
  const { cluster, file } = instance.config;
  const steps = cluster
    ? `copy ${caFile} to every broker, set these in each ${file}`
    : `set these in ${file}`;
  throw new CliError(EXIT.failed, problem, {
    advice: [`${steps}, and ${activationStep(instance)}:`, ...changes, 'Then repeat this command.'],
  });
}
