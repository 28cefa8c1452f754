/** Reads an overlay's policy.yaml, and says after a reload if the broker has another policy. */

import { resolve } from 'node:path';
import { lastmile } from '../../../base/command-hint.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { policyHash, readPolicyFile } from '../../../server/policy/history.ts';
import { queryDeployment } from '../../broker-files/deployment.ts';
import { applyCommand, readOverlay } from '../../broker-files/overlay.ts';
import type { Input } from '../../runner/runner.ts';
import type { ConnectionFlags } from '../../shared/connection.ts';

interface OverlayPolicy {
  readonly file: string;
  readonly content: Buffer;
  readonly deploy: string;
}

/** Makes no request unless the instance is an overlay. */
export async function overlayPolicy(
  client: ControlClient,
  { context, flags }: Input<unknown, ConnectionFlags>,
): Promise<OverlayPolicy | undefined> {
  if (readOverlay(resolve(context.cwd, flags.instance)) === undefined) return undefined;
  const deployment = await queryDeployment(context, flags.instance, client);
  if (deployment.overlay === undefined) return undefined;
  const file = deployment.config.policy;
  return { file, content: await readPolicyFile(file), deploy: applyCommand(deployment.overlay) };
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
    advice: [
      `to activate that file, deploy any new settings with \`${overlay.deploy}\`, and run ${lastmile`policy apply ${file} --reason '…'`}`,
      `to discard it, run ${lastmile`policy show --out ${file}`}`,
    ],
  });
}
