/** Keeps an overlay's policy.yaml and the broker's policy from undoing each other. */

import { resolve } from 'node:path';
import type { ControlClient } from '../../../client/control-client.ts';
import { lastmile } from '../../../common/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { replaceFile } from '../../../common/fs/replace-file.ts';
import { policyHash, readPolicyFile } from '../../../server/policy/history.ts';
import {
  isStoredPolicy,
  mustPropose,
  platformDocument,
  queryDeployment,
} from '../../broker-files/deployment.ts';
import { applyCommand, readOverlay } from '../../broker-files/overlay.ts';
import { asAuthor } from '../../broker-files/policy-edit.ts';
import { stepsText } from '../../broker-files/remaining-steps.ts';
import type { Input } from '../../runner/runner.ts';
import type { ConnectionFlags } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { printable } from '../../shared/output.ts';

interface OverlayPolicy {
  readonly file: string;
  readonly content: Buffer;
  readonly apply: string;
  /** False in a cluster and under `governance`. */
  readonly isFileAuthoritative: boolean;
  /** True after a recovery, while deploying the file cannot bring back an earlier policy. */
  readonly recoveryHold: boolean;
}

/** Makes no request unless the instance is an overlay. */
export async function overlayPolicy(
  client: ControlClient,
  { context, flags }: Input<unknown, ConnectionFlags>,
): Promise<OverlayPolicy | undefined> {
  if (readOverlay(resolve(context.cwd, flags.instance)) === undefined) return undefined;
  const deployment = await queryDeployment(context, flags.instance, client);
  if (deployment.overlay === undefined) return undefined;
  const { content: active, recoveryHold } = await client.admin('GetPolicy', {});
  const file = deployment.config.policy;
  const isFileAuthoritative = !mustPropose(deployment, platformDocument(active));
  return {
    file,
    content: await readPolicyFile(file),
    apply: applyCommand(deployment.overlay),
    isFileAuthoritative,
    recoveryHold,
  };
}

/** The pod cannot write its policy file, so a rollback goes through the overlay. */
export async function restoreInOverlay(
  context: CliContext,
  client: ControlClient,
  hash: string,
  overlay: OverlayPolicy,
) {
  const { file } = overlay;
  const { content } = await client.admin('GetPolicy', { policyHash: hash });
  if (!(await isStoredPolicy(client, overlay.content))) {
    throw new CliError(EXIT.failed, `${file} has edits that were never active, so nothing was changed`, {
      advice: `move them elsewhere, or discard them with ${lastmile`policy show --out ${file}`}`,
    });
  }
  const active = await client.admin('GetPolicy', {});
  await asAuthor({ client, context }, { before: active.content, after: content }, () =>
    replaceFile(file, content),
  );
  const nextSteps = [overlay.apply];
  const text = `Wrote the policy to ${printable(file)}.\n${stepsText(new Set(nextSteps))}`;
  return {
    text: () => text,
    json: { policyHash: hash, nextSteps, changed: policyHash(overlay.content) !== hash },
  };
}

/** After an activation by hash, updates the file unless it has other edits. */
export async function recordInOverlay(
  context: CliContext,
  client: ControlClient,
  file: string,
  hash: string,
): Promise<void> {
  const current = await readPolicyFile(file);
  if (policyHash(current) === hash) return;
  if (!(await isStoredPolicy(client, current))) {
    return context.warn?.(
      `${file} has other edits, so it lacks this change: proposing it would undo the change`,
    );
  }
  const { content } = await client.admin('GetPolicy', { policyHash: hash });
  await replaceFile(file, content, { expected: current });
}

/** Warns if the instance has a policy file that the broker does not read. @throws CliError if it is an overlay's */
export async function checkReloaded(
  client: ControlClient,
  input: Input<unknown, ConnectionFlags>,
  activeHash: string,
): Promise<void> {
  const { context, flags } = input;
  const overlay = await overlayPolicy(client, input);
  if (overlay === undefined) {
    const file = resolve(context.cwd, flags.instance, 'policy.yaml');
    const content = await readPolicyFile(file).catch(() => undefined);
    if (content && policyHash(content) !== activeHash) {
      context.warn?.(`the broker reloaded its own policy file, which differs from ${file}`);
    }
    return;
  }
  if (policyHash(overlay.content) === activeHash) return;
  const { file } = overlay;
  throw new CliError(EXIT.failed, `the broker's policy is not the one in ${file}`, {
    advice: overlay.isFileAuthoritative
      ? `run \`${overlay.apply}\`; the broker loads the file within two minutes, without a reload`
      : `submit it with ${lastmile`policy propose ${file} --reason '…'`}`,
  });
}
