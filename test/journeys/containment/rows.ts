/** Lists every way to authenticate, with what a thief takes and which parts of the runbook apply. */

import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { parseCertificate } from '../../../broker/identity/x509/certificate.ts';
import { malleatedCertificate } from '../../../broker/identity/x509/malleability.ts';
import { SNP_MEASUREMENT } from '../../fakes/snp.ts';
import { spiffeId } from '../harness/site.ts';
import type { Deployment } from './deployment.ts';
import type { Holder } from './holder.ts';
import { amd, FIXED_IMAGE, githubToken, googleToken, idToken, userToken } from './issuers.ts';
import type { Runbook } from './runbook.ts';

interface Row {
  readonly name: string;
  /** `thief` uses its credentials at once. `reserve` stays silent until the incident is closed. */
  steal(thief: Holder, reserve: Holder, deployment: Deployment): Promise<void> | void;
  contain(runbook: Runbook): Promise<void>;
  resume(owner: Holder, deployment: Deployment): Promise<void> | void;
}

const token = (jwt: string) => ({ from: 'callback', get: () => jwt }) as const;

/** Fetches one token, bound to the first key that asks. */
function cloudToken() {
  let jwt: string | undefined;
  const get = ({ keyThumbprint }: { keyThumbprint: string }) => (jwt ??= googleToken(keyThumbprint));
  return { from: 'callback', get } as const;
}

function reports(image = {}) {
  const get = ({ binding }: { binding: Uint8Array }) => amd.evidence(Buffer.from(binding), image);
  return { from: 'callback', kind: 'snp', get } as const;
}

/** Negates `s` in the CA's signature, which gives a valid certificate with another fingerprint. */
function malleate(holder: Holder, { svid }: ReturnType<Holder['copy']>) {
  const read = (file: string) => new X509Certificate(readFileSync(file));
  const { raw, signature } = parseCertificate(read(svid.certificateFile).raw);
  const der = malleatedCertificate(raw, signature, read(svid.trustBundleFile).publicKey);
  return holder.svid(new X509Certificate(der!).toString(), readFileSync(svid.keyFile));
}

export async function logIn(holder: Holder, { run, home }: Deployment) {
  await run('login --device --as sso-responder');
  const stem = '.lastmile/client/sso-responder.login';
  return holder.svid(home.read(`${stem}.pem`), home.read(`${stem}.key`));
}

export const ROWS: readonly Row[] = [
  {
    name: 'certificate',
    steal(thief, reserve) {
      const copy = thief.copy('web');
      thief.signs('the certificate', copy);
      thief.signs('a delegation', { ...copy, onBehalfOf: token(userToken('mallory')) });
      reserve.signs('a malleated certificate', malleate(thief, copy));
      reserve.signs('a later delegation', { ...copy, onBehalfOf: token(userToken('mallory')) });
    },
    contain: (runbook) => runbook.steps(spiffeId('web'), 'web'),
    resume: (owner) => owner.signs('the new key', owner.copy('web')),
  },
  {
    name: 'renewed certificate',
    async steal(thief, reserve, { run }) {
      reserve.signs('an earlier certificate', thief.copy('batch'));
      await run('ca renew batch');
      thief.signs('the certificate', thief.copy('batch'));
      await run('ca renew batch');
      reserve.signs('a later certificate', thief.copy('batch'));
    },
    contain: (runbook) => runbook.steps(spiffeId('batch'), 'batch'),
    resume: (owner) => owner.signs('the new key', owner.copy('batch')),
  },
  {
    name: 'OIDC token',
    steal(thief, reserve) {
      const evidence = token(githubToken());
      const key = thief.newKey();
      thief.signs('the token', { ...key, evidence });
      reserve.signs('the token with another key', { ...thief.newKey(), evidence });
      reserve.signs('the key with another token', { ...key, evidence: token(githubToken()) });
    },
    contain: (runbook) => runbook.steps(spiffeId('github/65/74')),
    resume: (owner) => owner.signs('a new token', { ...owner.newKey(), evidence: token(githubToken()) }),
  },
  {
    name: 'cloud token',
    steal(thief, reserve) {
      const evidence = cloudToken();
      const key = thief.newKey();
      thief.signs('the token', { ...key, evidence });
      reserve.signs('the token with another key', { ...thief.newKey(), evidence });
      reserve.signs('the key with another token', { ...key, evidence: cloudToken() });
    },
    contain: (runbook) => runbook.steps(spiffeId('google/107')),
    resume: (owner) => owner.signs('a new token', { ...owner.newKey(), evidence: cloudToken() }),
  },
  {
    name: 'hardware evidence',
    steal(thief, reserve) {
      thief.signs('the image', { ...thief.newKey(), evidence: reports() });
      reserve.signs('the image with another key', { ...thief.newKey(), evidence: reports() });
    },
    async contain(runbook) {
      await runbook.follow('A machine or an image', {
        'ISSUER:NAME=VALUE': `vms:measurement=${SNP_MEASUREMENT}`,
      });
      await runbook.steps(spiffeId('vms/ledger'));
    },
    resume: (owner) => owner.signs('the fixed image', { ...owner.newKey(), evidence: reports(FIXED_IMAGE) }),
  },
  {
    name: 'delegation through an honest workload',
    steal(thief) {
      thief.signs("the user's token", { ...thief.copy('frontend'), onBehalfOf: token(userToken('alice')) });
    },
    contain: (runbook) => runbook.follow('A delegation', { ID: spiffeId('people/alice') }),
    resume: (owner) =>
      owner.signs('a new token', { ...owner.copy('frontend'), onBehalfOf: token(userToken('alice')) }),
  },
  {
    name: "delegation with the workload's key",
    steal(thief, reserve) {
      const copy = thief.copy('portal');
      thief.signs("the user's token", { ...copy, onBehalfOf: token(userToken('bob')) });
      reserve.signs('the certificate alone', copy);
    },
    async contain(runbook) {
      await runbook.follow('A delegation', { ID: spiffeId('people/bob') });
      await runbook.steps(spiffeId('portal'), 'portal');
    },
    resume: (owner) =>
      owner.signs('a new token', { ...owner.copy('portal'), onBehalfOf: token(userToken('bob')) }),
  },
  {
    name: 'login',
    async steal(thief, reserve, deployment) {
      thief.administers('the login', await logIn(thief, deployment));
      const account = { ...thief.newKey(), evidence: token(idToken(deployment.provider)) };
      thief.logsIn('the ID token', account);
      thief.reads('a login in another role', await thief.deriveLogin(account, 'operator', 1));
      reserve.administers('an unused login', await thief.deriveLogin(account, 'responder', 1));
      reserve.logsIn('the ID token with another key', { ...account, ...thief.newKey() });
    },
    contain: (runbook) => runbook.follow('A login', { LOGIN_ID: spiffeId('login/u1'), login: undefined }),
    resume: async (owner, deployment) => owner.administers('a new login', await logIn(owner, deployment)),
  },
  {
    name: "approver's session",
    async steal(thief, reserve) {
      await thief.votes('the session');
      await reserve.votes('an idle session');
    },
    contain: (runbook) => runbook.follow("An approver's session", { NAME: 'ann' }),
    resume: (owner) => owner.votes('a new session'),
  },
  {
    name: 'administrator',
    async steal(thief, reserve, { run, home }) {
      thief.administers('the certificate', thief.copy('operator'));
      await run('ca renew operator');
      reserve.administers('a renewed certificate', thief.copy('operator'));
      await run('ca renew operator');
      const { certificateFile, keyFile } = thief.copy('operator').svid;
      home.write('stolen.pem', readFileSync(certificateFile));
      home.write('stolen.key', readFileSync(keyFile));
    },
    contain: (runbook) => runbook.follow('An administrator', { NAME: 'operator' }),
    resume: (owner) => owner.administers('the new key', owner.copy('operator')),
  },
];
