/** Completes the overlay of `lastmile init --for kubernetes` with its certificates, Secrets, issuer and database. */

import { readdirSync, statSync } from 'node:fs';
import { join, relative, resolve } from 'node:path';
import { commandName, lastmileLine, shellPath, shellWord, withOptions } from '../../../base/command-hint.ts';
import { withJsonMistake } from '../../../base/pasted.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { LastmileConfig } from '../../../server/config/config.ts';
import { readTextFile } from '../../input/files.ts';
import type { CliContext } from '../../shared/context.ts';
import { printable } from '../../shared/output.ts';
import { missingFiles, writeFiles } from '../../shared/write-files.ts';
import { identityFiles } from '../ca/authority/identity-files.ts';
import { requireOutside } from '../ca/authority/location.ts';
import { caFiles, openCa, parsed } from '../ca/authority/own-ca.ts';
import type { ProductionFlags } from './init-production.ts';
import { admitCsiDriver, KUBECTL, POD } from './kubernetes.ts';
import { DEFAULT_ISSUER } from './kubernetes-flags.ts';
import {
  DEFAULT_REPLICAS,
  foundCluster,
  limitToOnePod,
  readCertificates,
  requireFile,
} from './overlay-cluster.ts';
import { CONFIG, OverlayEditor } from './overlay-editor.ts';
import { type ProductionOptions, type ProductionPlan, planProduction } from './production-configuration.ts';
import { administratorFiles, indented, newKeyCommand, pinStep } from './production-files.ts';
import { alreadySetUp, appliedOptions, existingConfig, type InitOutcome } from './repeated-init.ts';

const TRUST_BUNDLE = POD.identityFiles.trustBundle;
const NAMESPACE_FILE = 'namespace.yaml';
const JWKS = 'kubernetes.jwks';
const OBJECT_NAME = /^[a-z0-9]([a-z0-9.-]{0,251}[a-z0-9])?$/;

/** A repeated run completes an interrupted one, and overwrites nothing. */
export async function initOverlay(
  context: CliContext,
  flags: ProductionFlags,
  options: ProductionOptions,
): Promise<InitOutcome> {
  const { directory, pinFile } = options;
  const secret = certificateSecretOf(flags);
  const plan = planProduction(options, {
    createKey: planProduction(options).logKey === 'Ed25519' ? 'Ed25519' : 'ES256',
    ...(flags.ownCa && { dnsName: POD.dnsName }),
    isCertificateInSecret: secret !== undefined,
  });
  const steps = nextSteps(context, flags, plan);
  // lastmile.yaml is written last, so its presence marks a finished run.
  const existing = existingConfig(plan.config);
  if (existing !== undefined) {
    const repeated = {
      changed: false,
      warnings: replicaWarnings(existing, flags),
      applied: appliedOptions(existing, plan),
    };
    return { steps: printable(`${alreadySetUp(directory)}\n\n${steps}`, '\n'), ...repeated };
  }
  const overlay = new OverlayEditor(directory);
  for (const [file, text] of plan.files) overlay.set(relative(directory, file), text);
  overlay.set(CONFIG, plan.yaml);
  if (secret !== undefined) overlay.addPatch('certificate.yaml', certificatePatch(secret));
  if (secret !== undefined && options.trustBundle !== undefined) {
    overlay.addToConfigMap(
      TRUST_BUNDLE,
      await readCertificates(context, '--trust-bundle', options.trustBundle),
    );
  }
  if (pinFile !== undefined) {
    overlay.copy('secrets/pins/token-a', requireFile('--pin-file', pinFile));
    // Without the PIN, the user creates the namespace for its Secret.
    overlay.set(NAMESPACE_FILE, options.isShared ? NAMESPACE + RESTRICTED : NAMESPACE);
  }
  if (flags.hsmClient !== undefined) addHsmClient(overlay, resolve(context.cwd, flags.hsmClient));
  await trustServiceAccounts(context, overlay, flags);
  if (wantsCluster(flags)) await foundCluster(context, overlay, flags);
  else limitToOnePod(overlay);
  overlay.config();
  if (flags.ownCa) await issueCertificates(context, flags, overlay, plan);
  overlay.listSecrets();

  const files = missingFiles(overlay.changes());
  await overlay.copySecrets();
  await writeFiles(files);
  const written = `Wrote the overlay in ${directory}. The token was not tested: if a pod does not become ready, read its log.`;
  return { steps: printable(`${written}\n\n${steps}`, '\n'), changed: true };
}

/** Returns undefined if the pod uses the Workload API. */
function certificateSecretOf({ ownCa, certificateSecret, trustBundle }: ProductionFlags): string | undefined {
  if (certificateSecret === undefined) return ownCa ? 'lastmile-tls' : undefined;
  if (ownCa) throw new CliError(EXIT.usage, 'give only one of --own-ca and --certificate-secret');
  if (!OBJECT_NAME.test(certificateSecret)) {
    throw new CliError(EXIT.usage, `${JSON.stringify(certificateSecret)} is not the name of a Secret`);
  }
  if (trustBundle === undefined) {
    throw new CliError(
      EXIT.usage,
      "--certificate-secret needs --trust-bundle, with the issuer's root certificates",
    );
  }
  return certificateSecret;
}

function wantsCluster({
  replicas = 1,
  database,
  databasePasswordFile,
  databaseCa,
}: ProductionFlags): boolean {
  return replicas > 1 || database.length > 0 || (databasePasswordFile ?? databaseCa) !== undefined;
}

function replicaWarnings({ cluster }: LastmileConfig, flags: ProductionFlags): string[] {
  const wanted = flags.replicas ?? (wantsCluster(flags) ? DEFAULT_REPLICAS : 1);
  const present = cluster?.members.length ?? 1;
  if (wanted <= present) return [];
  return [
    `the overlay has only ${present} of ${wanted} brokers: add the others with ${commandName('cluster found')} or ${commandName('cluster add')}`,
  ];
}

function addHsmClient(overlay: OverlayEditor, directory: string): void {
  if (statSync(directory, { throwIfNoEntry: false })?.isDirectory() !== true) {
    throw new CliError(EXIT.usage, `--hsm-client: ${directory} is not a directory`);
  }
  for (const name of readdirSync(directory)) {
    if (!/^[\w-][\w.-]*$/.test(name)) {
      throw new CliError(
        EXIT.usage,
        `--hsm-client: cannot put ${JSON.stringify(name)} in a Secret: use letters, digits and _ - . with no leading dot`,
      );
    }
    overlay.copy(`secrets/hsm-client/${name}`, requireFile('--hsm-client', join(directory, name)));
  }
}

/** Adds the issuer that `workload add --kubernetes` would, so that the first workload needs no rollout. */
async function trustServiceAccounts(
  context: CliContext,
  overlay: OverlayEditor,
  { jwksFile, issuer }: ProductionFlags,
): Promise<void> {
  if (jwksFile === undefined && issuer !== undefined) {
    throw new CliError(EXIT.usage, '--issuer needs --jwks-file');
  }
  if (jwksFile === undefined) return;
  const text = await readTextFile(context, jwksFile, 512 * 1024);
  const problem = `${jwksFile} is not a set of public keys: save \`kubectl get --raw /openid/v1/jwks\``;
  parsed(withJsonMistake(problem, text), () => {
    const { keys } = JSON.parse(text) as { keys: readonly object[] };
    if (keys.length === 0 || keys.some((key) => 'd' in key || 'k' in key)) throw new Error('no public keys');
  });
  overlay.addToConfigMap(JWKS, text);
  const attestation = {
    audience: `https://lastmile.${overlay.config().trustDomain}`,
    self_signed: true,
    issuers: [{ name: 'kubernetes', type: 'kubernetes', issuer: issuer ?? DEFAULT_ISSUER, jwks_file: JWKS }],
  };
  overlay.edit(CONFIG, ['attestation'], attestation);
}

async function issueCertificates(
  context: CliContext,
  flags: ProductionFlags,
  overlay: OverlayEditor,
  { texts }: ProductionPlan,
): Promise<void> {
  const { directory } = overlay;
  const { keyFile, passphraseFile = keyFile } = caFiles(context, flags);
  const copied = flags.hsmClient === undefined ? [] : [resolve(context.cwd, flags.hsmClient)];
  requireOutside([keyFile, passphraseFile], [directory, ...copied]);
  const ca = await openCa(context, flags, texts.trustDomain);
  overlay.addToConfigMap(TRUST_BUNDLE, ca.certificate);
  const broker = {
    certificate: join(directory, 'secrets/tls/tls.crt'),
    key: join(directory, 'secrets/tls/tls.key'),
  };
  const files = [
    ...(await identityFiles(ca, broker, texts.brokerId, { dnsNames: [POD.dnsName] })),
    ...(await identityFiles(ca, administratorFiles(directory), texts.administrator)),
  ];
  for (const [file, text] of files) overlay.set(relative(directory, file), text);
}

function nextSteps(context: CliContext, flags: ProductionFlags, plan: ProductionPlan): string {
  const { config, logKey, platform } = plan;
  const { directory } = config;
  const issuer = flags.jwksFile === undefined ? { issuer: 'URL', 'jwks-file': 'FILE' } : {};
  const steps = [
    ...(flags.pinFile === undefined ? [pinStep(plan.texts, platform)] : []),
    ...identitySteps(flags, plan),
    [
      'Start the deployment, and forward the ports of its first pod:',
      ...(certificateSecretOf(flags) === undefined ? admitCsiDriver(plan.texts) : []),
      ...(flags.pinFile === undefined
        ? []
        : [`kubectl apply --filename ${shellPath(join(directory, NAMESPACE_FILE))}`]),
      `kubectl apply --kustomize ${shellPath(directory)}`,
      `${KUBECTL} rollout status statefulset/${POD.statefulSet}`,
      `${KUBECTL} port-forward ${POD.statefulSet}-0 7443 7444 &`,
    ],
    [
      'Add a workload by its service account:',
      withOptions(
        lastmileLine`workload add billing --key billing/jwt --allow sign --kubernetes billing/api --instance ${directory}`,
        { ...issuer, 'at-once': wantsCluster(flags) },
      ),
    ],
    [
      "Store the audit log's verifier key where the cluster cannot modify it:",
      ...(logKey === 'none' ? [newKeyCommand('lastmile/log', logKey, directory)] : []),
      lastmileLine`audit verifier-key --out log.vkey --instance ${directory}`,
    ],
  ];
  const ca = flags.ownCa
    ? `The CA's key is ${shellWord(caFiles(context, flags).keyFile)}: keep it out of the cluster. Certificates last 90 days.\n`
    : '';
  return `${steps.map((lines, i) => `${i + 1}. ${indented(lines)}\n\n`).join('')}${ca}Protect secrets/ and client/, and do not commit them. For more information, see ${platform.guide}
`;
}

function identitySteps(
  { ownCa, certificateSecret }: ProductionFlags,
  { config, texts }: ProductionPlan,
): readonly (readonly string[])[] {
  if (ownCa) return [];
  const { certificate, key } = administratorFiles(config.directory);
  const broker =
    certificateSecret === undefined
      ? [`Register the pod with SPIRE as ${texts.brokerId}, and save the trust bundle:`, texts.trustBundle]
      : [
          `Have your CA keep a certificate for ${texts.brokerId} and ${POD.dnsName} in the Secret ${POD.namespace}/${certificateSecret}.`,
        ];
  return [broker, [`Save the X.509-SVID of the administrator (${texts.administrator}):`, certificate, key]];
}

function certificatePatch(secret: string): string {
  return `# The broker reads its X.509-SVID from a Secret, and reloads it when the Secret changes.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ${POD.statefulSet}
spec:
  template:
    spec:
      containers:
        - name: lastmile
          volumeMounts:
            - { mountPath: /run/spiffe, $patch: delete }
            - { name: tls, mountPath: /run/tls, readOnly: true }
      volumes:
        - { name: spiffe-workload-api, $patch: delete }
        - name: tls
          secret: { secretName: ${JSON.stringify(secret)}, defaultMode: 256 } # 0400
`;
}

const NAMESPACE = `# kustomization.yaml does not list this file, so that deleting the overlay leaves the claims with the state and the audit logs.
apiVersion: v1
kind: Namespace
metadata:
  name: ${POD.namespace}
`;

const RESTRICTED = `  labels:
    pod-security.kubernetes.io/enforce: restricted
`;
