/** Validates the constraints on lastmile.yaml that the schema cannot express. Reads no other files. */

import { isAbsolute, resolve } from 'node:path';
import { findProfile, productionRejectionReason } from '../../../hsm-adapters/profiles/profiles.ts';
import { parseSpiffeId, SpiffeIdError } from '../../../policy/names/spiffe-id.ts';
import type { YamlPath } from '../../../policy/source/source.ts';
import { quoteSource } from '../../../policy/source/source-issue.ts';
import type { FileFinding, Findings } from '../../common/config/file-checks.ts';
import { isLoopback } from '../../common/config/values.ts';
import { checkReconciliation } from '../../incident/reconciliation/config.ts';
import { checkAcceptedRisks } from './accepted-risks.ts';
import { checkAttestation } from './attestation.ts';
import { checkCluster } from './cluster.ts';
import { checkCourier } from './pages-and-egress.ts';
import { checkPeopleCa } from './people-ca.ts';
import { refinementFinding } from './profile-overrides.ts';
import { checkRenewal } from './renewal.ts';
import type { ConfigDocument } from './schema.ts';
import { checkOtlp, checkSinks } from './sinks.ts';
import { checkTrustDomains } from './trust-domains.ts';

export function checkDocument(document: ConfigDocument, findings: Findings): void {
  for (const [i, administrator] of document.administrators.entries()) {
    findings.add(['administrators', i], administratorFinding(administrator, document.trust_domain));
  }
  checkTrustDomains(document, findings);
  checkPeopleCa(document, findings);
  checkRenewal(document, findings);
  checkListeners(document, findings);
  checkIsolation(document, findings);
  if (resolve('/', document.state) === resolve('/', document.audit.directory)) {
    findings.add(['audit', 'directory'], 'is the same directory as `state`; the audit log needs its own');
  }
  if (document.audit.public_tiles && document.listen.publication === undefined)
    findings.add(['audit', 'public_tiles'], 'needs `listen.publication`, which serves them');
  checkTokens(document.tokens, findings);
  checkAcceptedRisks(document.accepted_risks, findings);
  checkRegions(document, findings);
  checkReconciliation(document, findings);
  checkCluster(document, findings);
  checkAttestation(document, findings);
  checkCourier(document, findings);
  checkSinks(document.audit.sinks, findings);
  checkOtlp(document.telemetry, findings);
  if (document.profile === 'production') checkProfiles(document.tokens, findings);
}

function administratorFinding(administrator: string, trustDomain: string): FileFinding {
  try {
    const id = parseSpiffeId(administrator);
    if (id.segments.length === 0)
      return `${quoteSource(administrator)} is a trust domain; name a person or a tool in it`;
    if (id.trustDomain !== trustDomain) {
      return `${quoteSource(administrator)} is not in the trust domain ${quoteSource(trustDomain)}`;
    }
    return undefined;
  } catch (error) {
    if (!(error instanceof SpiffeIdError)) throw error;
    return `${quoteSource(administrator)} is not a SPIFFE ID: ${error.message}`;
  }
}

function checkListeners(document: ConfigDocument, findings: Findings): void {
  const { workloads, control, pages, publication, metrics } = document.listen;
  const addresses = [
    [['workloads'], workloads],
    [['control'], control],
    ...(pages === undefined ? [] : [[['pages', 'address'], pages.address] as const]),
    ...(publication === undefined ? [] : [[['publication', 'address'], publication.address] as const]),
    ...(metrics === undefined ? [] : [[['metrics'], metrics] as const]),
  ] as const;
  if (document.profile === 'development') {
    for (const [name, address] of addresses) {
      if (!isLoopback(address.host)) {
        findings.add(
          ['listen', ...name],
          `a development instance listens on loopback only, not on ${address.host}`,
          'an address such as 127.0.0.1 or [::1]',
        );
      }
    }
  }
  for (const [i, [name, { port }]] of addresses.entries()) {
    const [taken] = addresses.slice(0, i).find(([, other]) => other.port === port && port !== 0) ?? [];
    if (taken !== undefined)
      findings.add(['listen', ...name], `port ${port} is taken by \`listen.${taken.join('.')}\``);
  }
}

/** Bounds the user ids allocated from `uid_base`, which must not include 65534 (`nobody`) or 65535 (invalid). */
const MAX_USERS = 130;

function checkIsolation({ profile, isolation }: ConfigDocument, findings: Findings): void {
  if (profile === 'production' && isolation.mode === 'auto') {
    findings.add(
      ['isolation', 'mode'],
      '`auto` is refused in production, because it could give up process isolation unnoticed',
      'users or shared',
    );
  }
  if (isolation.uid !== undefined && isolation.mode !== 'shared') {
    findings.add(['isolation', 'uid'], '`uid` needs `mode: shared`');
  }
  if (isolation.gid !== undefined && isolation.uid === undefined) {
    findings.add(['isolation', 'gid'], '`gid` needs `uid`');
  }
  const first = isolation.uid_base;
  if (first <= 65_535 && first + MAX_USERS > 65_534) {
    findings.add(
      ['isolation', 'uid_base'],
      `${MAX_USERS} user ids from ${first} on include 65534 or 65535, which are \`nobody\` and invalid`,
      `at most ${65_534 - MAX_USERS}, or more than 65535`,
    );
  }
}

type TokenDocument = ConfigDocument['tokens'][number];

/** Requires regions everywhere or nowhere. With a default, a remote token could receive region-pinned keys. */
function checkRegions({ region, tokens }: ConfigDocument, findings: Findings): void {
  for (const [i, token] of tokens.entries()) {
    if (region !== undefined && token.region === undefined)
      findings.add(['tokens', i, 'name'], 'the broker has a `region`, so this token needs one too');
    if (region === undefined && token.region !== undefined)
      findings.add(['tokens', i, 'region'], 'needs the broker’s `region` to be set at the top of the file');
  }
}

function checkTokens(tokens: readonly TokenDocument[], findings: Findings): void {
  const names = new Set<string>();
  const matches = new Map<string, string>();
  for (const [i, token] of tokens.entries()) {
    const path = ['tokens', i];
    if (names.has(token.name))
      findings.add([...path, 'name'], `another token is named ${quoteSource(token.name)}`);
    names.add(token.name);
    if (!isAbsolute(token.module)) {
      findings.add(
        [...path, 'module'],
        'must be an absolute path: a library search could load an untrusted file',
      );
    }
    if ((token.serial === undefined) === (token.label === undefined)) {
      findings.add(
        path,
        `the token ${quoteSource(token.name)} needs exactly one of \`serial\` and \`label\``,
      );
    }
    findings.add([...path, 'identity'], identityFinding(token, tokens));
    for (const code of Object.keys(token.overrides?.refinements ?? {}))
      findings.add([...path, 'overrides', 'refinements', code], refinementFinding(code));
    const match = JSON.stringify([token.module, token.serial ?? null, token.label ?? null]);
    const same = matches.get(match);
    if (same !== undefined) findings.add(path, `is the same token as ${quoteSource(same)}`);
    matches.set(match, token.name);
    checkLogin(token, path, findings);
    if (token.next_pin !== undefined) checkPin(token.next_pin, [...path, 'next_pin'], findings);
    if (JSON.stringify(token.next_pin) === JSON.stringify(token.pin))
      findings.add([...path, 'next_pin'], 'is the same as `pin`: remove it');
    else if (
      (['file', 'sealed'] as const).some((key) => token.pin[key] && token.pin[key] === token.next_pin?.[key])
    )
      findings.add([...path, 'next_pin'], 'shares a file with `pin`: give it its own `file` and `sealed`');
    for (const name of Object.keys(token.environment)) {
      findings.add([...path, 'environment', name], environmentFinding(name));
    }
  }
}

function identityFinding(token: TokenDocument, tokens: readonly TokenDocument[]): FileFinding {
  if (token.identity === undefined) return undefined;
  if (token.serial !== undefined)
    return '`identity` replaces the serial: select the token by `label` instead';
  const other = tokens.find((one) => one !== token && (one.identity ?? one.serial) === token.identity);
  return other && `token ${quoteSource(other.name)} has this identity too: give each device its own`;
}

/** Rejects HSM profiles that are unfit for production keys, or whose connection to the device does not protect them. */
function checkProfiles(tokens: readonly TokenDocument[], findings: Findings): void {
  for (const [i, { profile }] of tokens.entries()) {
    const rejectionReason = productionRejectionReason(profile);
    if (rejectionReason === undefined) continue;
    findings.add(
      ['tokens', i, 'profile'],
      `${quoteSource(profile)} is refused in production: ${rejectionReason}`,
    );
  }
}

function checkLogin(token: TokenDocument, path: YamlPath, findings: Findings): void {
  const hasPin = Object.keys(token.pin).length > 0;
  if (token.login === 'none') {
    const unused = 'is not used with `login: none`: remove one of them';
    if (hasPin) findings.add([...path, 'pin'], unused);
    if (token.next_pin !== undefined) findings.add([...path, 'next_pin'], unused);
    return;
  }
  if (hasPin) checkPin(token.pin, [...path, 'pin'], findings);
  else {
    findings.add(
      [...path, 'pin'],
      'needs exactly one of `file`, `credential` and `command`, unless the token has `login: none`',
    );
  }
  if (token.login !== 'crypto-user') return;
  if (findProfile(token.profile)?.cryptoUserType === undefined) {
    findings.add([...path, 'login'], '`crypto-user` needs `profile: luna`: remove `login` for other devices');
  }
}

function checkPin(pin: TokenDocument['pin'], path: YamlPath, findings: Findings): void {
  if (pin.sealed !== undefined && (pin.file === undefined || pin.file === pin.sealed))
    findings.add([...path, 'sealed'], 'needs a separate `file` on tmpfs for the unsealed PIN');
  const given = [pin.file, pin.credential, pin.command].filter((value) => value !== undefined).length;
  if (given !== 1) findings.add(path, 'needs exactly one of `file`, `credential` and `command`');
  const program = pin.command?.[0];
  if (program !== undefined && !isAbsolute(program)) {
    // Anything but a program's name may include the PIN, as in `echo 1234`.
    const shown = /^[a-z./-]+$/.test(program) ? quoteSource(program) : 'the program';
    findings.add([...path, 'command', 0], `${shown} must be an absolute path`);
  }
}

/** Rejects invalid names, variables that can load code into the worker, and names that suggest an inline secret. */
export function environmentFinding(name: string): FileFinding {
  if (!/^[A-Za-z_][A-Za-z0-9_]{0,127}$/.test(name))
    return `${quoteSource(name)} is not the name of a variable`;
  if (/^(LD_|DYLD_|NODE_|GCONV_PATH$|LOCPATH$|OPENSSL_CONF$|OPENSSL_MODULES$|OPENSSL_ENGINES$)/i.test(name)) {
    return `${quoteSource(name)} can load code into the worker and is refused`;
  }
  if (/(^|_)(PIN|SO_?PIN|PASSWORD|PASSPHRASE|PASSWD|SECRET)$/i.test(name)) {
    return `${quoteSource(name)} looks like a secret: use \`pin\`, with a file, a credential or a command`;
  }
  return undefined;
}
