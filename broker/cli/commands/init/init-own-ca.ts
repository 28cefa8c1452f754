/** Implements `lastmile init --production --own-ca`: tests the token, then writes the certificates and configuration. */

import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { parseYamlSource } from '../../../../policy/source/source.ts';
import { lastmileLine, withOptions } from '../../../base/command-hint.ts';
import {
  configuredPathProblem,
  findUnsafeAncestor,
  missingFilesOf,
  ownersOf,
} from '../../../common/config/file-checks.ts';
import { HIDDEN } from '../../../common/config/unit-paths.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { type LastmileConfig, loadConfig } from '../../../server/config/config.ts';
import { BROKER_DNS_NAME } from '../../../server/instance/client-profile.ts';
import type { CliContext } from '../../shared/context.ts';
import { printable } from '../../shared/output.ts';
import { missingFiles, writeFiles } from '../../shared/write-files.ts';
import { identityFiles } from '../ca/authority/identity-files.ts';
import { requireOutside } from '../ca/authority/location.ts';
import { type CaFlags, caFiles, openCa } from '../ca/authority/own-ca.ts';
import { readPassphrase } from '../ca/authority/passphrase.ts';
import { DEFAULT_SESSIONS, HANG_LIMIT_MS, requireWorkingToken } from '../doctor/doctor.ts';
import { doctorTasks } from '../doctor/tasks.ts';
import { copyPin } from './copy-pin.ts';
import {
  type ProductionOptions,
  type ProductionPlan,
  pinnedYaml,
  planProduction,
} from './production-configuration.ts';
import { administratorFiles, closingNotes, indented, newKeyCommand } from './production-files.ts';
import { alreadySetUp, appliedOptions, existingConfig, type InitOutcome } from './repeated-init.ts';
import { moduleDirectories } from './templates.ts';

/** Writes lastmile.yaml last, so that its presence marks a finished run. */
export async function initWithOwnCa(
  context: CliContext,
  flags: CaFlags,
  given: ProductionOptions,
  isProfileGiven: boolean,
): Promise<InitOutcome> {
  const { directory, pinFile } = given;
  if (pinFile === undefined && given.login !== 'none') {
    throw new CliError(EXIT.usage, '--own-ca needs --pin-file to test the token');
  }
  if (given.login === 'crypto-user') {
    throw new CliError(
      EXIT.usage,
      '--own-ca creates keys, so it needs the Crypto Officer: set `login: crypto-user` in lastmile.yaml once the keys exist',
    );
  }
  if (given.workloadsPort === 0 || given.controlPort === 0)
    throw new CliError(EXIT.usage, '--own-ca needs fixed ports for the client profiles, not 0');
  // The unit cannot read a PIN in a home or temporary directory.
  const pinCopy =
    HIDDEN.test(pinFile ?? '') && !HIDDEN.test(directory)
      ? join(directory, 'secrets/token-a.pin')
      : undefined;
  const planWith = (options: ProductionOptions): ProductionPlan =>
    planProduction(
      { ...options, pinFile: pinCopy ?? pinFile },
      // If the token cannot create the key, the setting makes `serve` print the import command.
      { dnsName: BROKER_DNS_NAME, createKey: options.logKey === 'Ed25519' ? 'Ed25519' : 'ES256' },
    );
  const { keyFile, passphraseFile } = caFiles(context, flags);
  const draft = planWith(given);
  requireOutsideBroker([keyFile, passphraseFile ?? keyFile], draft);
  const { file } = draft.config;
  const existing = existingConfig(draft.config);
  if (existing !== undefined) {
    // Reports the missing files of a configuration that was written without --own-ca.
    if (!existsSync(draft.texts.certificate)) loadConfig(file);
    const steps = `${alreadySetUp(directory)}\n\n${nextSteps(context, flags, draft)}`;
    return { steps, changed: false, applied: appliedOptions(existing, draft) };
  }
  missingFiles(draft.files.filter(([path]) => /(policy\.yaml|\.json)$/.test(path)));
  requireSafeFiles(planProduction({ ...given, platform: undefined }).config);
  const passphrase = await readPassphrase(context, passphraseFile, !existsSync(keyFile));

  const plan = planWith(await withDoctorsAdvice(context, given, isProfileGiven));
  const { texts } = plan;
  requireOutsideBroker([keyFile], plan);
  const ca = await openCa(context, flags, texts.trustDomain, passphrase);
  const files = missingFiles([
    [texts.trustBundle, ca.certificate],
    ...(await identityFiles(ca, texts, texts.brokerId, { dnsNames: [BROKER_DNS_NAME] })),
    ...(await identityFiles(ca, administratorFiles(directory), texts.administrator)),
    ...plan.files,
  ]);
  if (pinFile !== undefined && pinCopy !== undefined) await copyPin(pinFile, pinCopy);
  await writeFiles([...files, [file, await pinnedYaml(given, plan)]]);
  const steps = `The token works, with the HSM profile ${texts.token.profile}.
Wrote the configuration, the policy and the certificates of the broker and the administrator in ${directory}.
${pinCopy === undefined ? '' : `Copied the PIN to ${pinCopy}. The broker does not need ${pinFile}.\n`}
${nextSteps(context, flags, plan)}`;
  return { steps, changed: true };
}

function requireOutsideBroker(secrets: readonly string[], { config, texts }: ProductionPlan): void {
  const modules = [texts.token.directory ?? '/', ...moduleDirectories(texts).map(({ path }) => path)];
  requireOutside(secrets, [config.directory, texts.data, config.state, config.audit.directory, ...modules]);
}

/** Applies the broker's file checks before the module sees the PIN. */
function requireSafeFiles(config: LastmileConfig): void {
  const stateOwners = ownersOf('state-directory', config);
  const problems = [
    ...missingFilesOf({ ...config.tokens[0]!, directory: '/' }),
    ...config.places.flatMap(
      (place) => (existsSync(place.path) ? configuredPathProblem(place, config) : undefined) ?? [],
    ),
    ...[findUnsafeAncestor(config.file), findUnsafeAncestor(config.state, stateOwners)].flatMap(
      (found) => found?.message ?? [],
    ),
  ];
  if (problems.length > 0) throw new CliError(EXIT.usage, problems.join('; '));
}

/** Options that the user gave take precedence over what doctor finds. */
async function withDoctorsAdvice(
  context: CliContext,
  given: ProductionOptions,
  isProfileGiven: boolean,
): Promise<ProductionOptions> {
  const report = await doctorTasks.doctor({
    ...given,
    overrides: planProduction({ ...given, platform: undefined }).config.tokens[0]?.overrides,
    profile: isProfileGiven ? given.profile : undefined,
    directory: given.moduleDirectory ?? '/',
    config: undefined,
    initialise: undefined,
    sessions: given.sessions ?? DEFAULT_SESSIONS,
    measureMs: 250,
    hangLimitMs: HANG_LIMIT_MS,
  });
  for (const finding of report.findings)
    context.warn?.(finding.replace('use the `overrides` below', 'adding `overrides`'));
  requireWorkingToken(report);
  // A module that is wrong only on several sessions is usable with `sessions: 1`.
  const isSingle = (given.sessions ?? 1) === 1;
  const wrongLoads = report.examined?.loads.filter(({ wrong }) => wrong > 0) ?? [];
  const isCorrect = wrongLoads.every(({ sessions }) => isSingle && sessions > 1);
  if (report.recommended === undefined || report.examined === undefined || !isCorrect)
    throw new CliError(EXIT.failed, 'the token is not usable in production: see the warnings');
  const advice = parseYamlSource(report.recommended);
  if (!advice.ok)
    throw new CliError(EXIT.failed, `cannot parse doctor's settings: ${advice.issues[0]?.message}`);
  const [token] = (advice.source.value as { tokens: [Partial<ProductionOptions> & { sessions: number }] })
    .tokens;
  // So short a measurement can underrate a token. Use up to 8 sessions if they all work, and leave the worker two.
  const { loads, sessions } = report.examined;
  const usable = loads.some(({ failed, wrong }) => failed + wrong > 0)
    ? 0
    : Math.min(8, (sessions?.opened ?? 0) - 2);
  return {
    ...given,
    profile: report.profile.name,
    environment: token.environment ?? {},
    overrides: report.overrides && JSON.stringify(report.overrides),
    identity: given.identity ?? token.identity,
    sessions: given.sessions ?? Math.max(token.sessions, usable),
    logKey: given.logKey ?? report.examined.logKey,
  };
}

function nextSteps(
  context: CliContext,
  flags: CaFlags,
  { config: { directory }, texts, logKey, platform }: ProductionPlan,
): string {
  const { keyFile, passphraseFile } = caFiles(context, flags);
  const ca = { 'ca-dir': dirname(keyFile), 'ca-passphrase-file': passphraseFile };
  const imports =
    logKey === 'none'
      ? ['lastmile/log', 'orders/jwt'].map((name) => newKeyCommand(name, logKey, directory))
      : [];
  return printable(
    `1. ${indented(platform.start)}

2. Store the audit log's verifier key where this machine cannot modify it:
     ${indented([...imports, lastmileLine`audit verifier-key --out log.vkey --instance ${directory}`])}

3. Add a workload, and sign a file:
     ${withOptions(lastmileLine`workload add orders --key orders/jwt --allow sign --instance ${directory}`, ca)}
     ${lastmileLine`sign orders/jwt log.vkey --out first.sig --as orders --instance ${directory}`}

4. Move ${dirname(keyFile)} and its passphrase off this host: together they can issue any identity.

${closingNotes(texts, platform)}Certificates last 90 days. To renew them, see docs/tutorials/go-to-production.md
`,
    '\n',
  );
}
