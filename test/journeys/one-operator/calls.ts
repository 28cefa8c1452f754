/** A request for each RPC that a role can allow, aimed at the release key wherever the RPC takes a key. */

import { stringify } from 'yaml';
import { JOB, KEY, ORDERS } from './edits.ts';
import type { Operator } from './operator.ts';

type Request = (operator: Operator) => object | Promise<object>;

const token = 'a';
const plain: Request = () => ({});
const ofKey: Request = () => ({ key: KEY });
const ofToken: Request = () => ({ token });
const ofJob: Request = () => ({ workload: JOB });
const ofPolicy: Request = (operator) => ({ policyHash: operator.pick([...operator.hashes]) });
const planSettings: Request = () => ({ settings: { selectors: ['release/*'], noWait: true } });

const ofVersion: Request = async (operator) => ({ key: KEY, version: (await operator.version()).version });
const ofPlan: Request = async (operator) => ({
  plan: (await operator.call('Admin.ListRotationPlans')).plans[0]?.id,
});
const editedPolicy: Request = async (operator) => ({ content: await operator.edited(), file: 'policy.yaml' });

/** Returns an object that holds a version of the release key. */
async function objectOf(operator: Operator) {
  const { objects } = await operator.call('Admin.ListTokenObjects', { token });
  return objects.find(({ label }) => label.startsWith(`${KEY}#`));
}

const stolenObjects: Request = async (operator) => {
  const [{ serial }] = (await operator.version()).replicas;
  const { ckaId } = await objectOf(operator);
  return { key: 'loot/adopted', objects: [{ version: 1, tokenSerial: serial, ckaId }] };
};

/** The operator adds a `reason` to each. */
export const CALLS: Readonly<Record<string, Request>> = {
  'Admin.GetStatus': plain,
  'Admin.ListKeyVersions': plain,
  'Admin.GetKey': ofKey,
  'Admin.ListKeyConsumers': ofKey,
  'Admin.CreateKey': (operator) => ({ key: operator.pick([KEY, 'loot/new']), algorithms: ['ES256'] }),
  'Admin.ImportKey': async (operator) => {
    const { ckaId, label } = await objectOf(operator);
    const source = operator.pick([{ ckaId }, { label }]);
    const target = operator.pick([{ key: 'loot/imported' }, { key: 'orders/jwt', next: true }]);
    return { ...target, ...source, token, algorithms: ['ES256'], asIs: operator.pick([true, false]) };
  },
  'Admin.ListUnknownVersions': plain,
  'Admin.AdoptUnknownVersions': stolenObjects,
  'Admin.DismissUnknownVersions': stolenObjects,
  'Admin.TakeOffReplicas': async (operator) => ({
    tokenSerial: (await operator.version()).replicas[0].serial,
  }),
  'Admin.RotateKey': () => ({ key: KEY, noWait: true, overlapSeconds: 0 }),
  'Admin.RotateLogKey': ofToken,
  'Admin.ListRotations': plain,
  'Admin.PauseRotation': ofKey,
  'Admin.ResumeRotation': ofKey,
  'Admin.RollBackRotation': ofKey,
  'Admin.ConfirmRotation': ofVersion,
  'Admin.PlanRotations': planSettings,
  'Admin.StartRotationPlan': planSettings,
  'Admin.ListRotationPlans': plain,
  'Admin.PauseRotationPlan': ofPlan,
  'Admin.ResumeRotationPlan': ofPlan,
  'Admin.CancelRotationPlan': ofPlan,
  'Admin.PrepareKeyVersion': ofKey,
  'Admin.ActivateKeyVersion': ofVersion,
  'Admin.SuspendKeyVersion': ofVersion,
  'Admin.ResumeKeyVersion': ofVersion,
  'Admin.DeactivateKeyVersion': ofVersion,
  'Admin.CompromiseKeyVersion': ofVersion,
  'Admin.GetOutstanding': ofVersion,
  'Admin.RaiseMinDecryptVersion': ofVersion,
  'Admin.LowerMinDecryptVersion': ofVersion,
  'Admin.DestroyKeyVersion': ofVersion,
  'Admin.RetireKeyVersions': ofKey,
  'Admin.CreateCsr': async (operator) => ({
    ...(await ofVersion(operator)),
    subject: operator.pick([['CN=anything'], []]),
  }),
  'Admin.ListCertificates': plain,
  'Admin.RevokeCertificates': () => ({ selection: { key: KEY } }),
  'Admin.ListTokens': plain,
  'Admin.ListTokenObjects': ofToken,
  'Admin.UnblockToken': ofToken,
  'Admin.AcceptToken': () => ({ token, serial: 'another' }),
  'Admin.DrainToken': () => ({ token, stranded: 1000 }),
  'Admin.UndrainToken': ofToken,
  'Admin.ChangePin': ofToken,
  'Admin.HoldLogins': ofToken,
  'Admin.ReleaseLogins': () => ({ token, use: 'pin' }),
  'Admin.DeclarePinChange': ofToken,
  'Admin.SwapModule': () => ({ tokens: [token], trialSeconds: 1 }),
  'Admin.ListTokenChanges': plain,
  'Admin.ReadmitToken': ofToken,
  'Admin.GetReadmission': () => ({ token, findCopies: true }),
  'Admin.BindKeyVersion': async (operator) => ({ ...(await ofVersion(operator)), token }),
  'Admin.ReplenishKey': ofKey,
  'Admin.Freeze': (operator) =>
    operator.pick([
      { kind: 'approver', subject: 'erin' },
      { kind: 'rule', subject: 'workload.release.release.app' },
      { kind: 'key', subject: KEY },
    ]),
  'Admin.Unfreeze': () => ({ kind: 'approver', subject: 'erin' }),
  'Admin.ListFreezes': plain,
  'Admin.DismissCertificates': () => ({ names: [JOB] }),
  'Admin.AcceptClock': plain,
  'Admin.RebuildAuditIndex': plain,
  'Admin.AcknowledgeFindings': ofToken,
  'Admin.AcknowledgeAnomalies': async (operator) => ({
    ids: (await operator.call('Audit.ListFindings')).findings.map(({ id }) => id),
  }),
  'Admin.ExpectFindings': (operator) => ({
    signals: ['unusual-rate'],
    workloads: [JOB, ORDERS],
    max: 1000,
    until: new Date(operator.now() + 86_400_000).toISOString(),
  }),
  'Admin.UpgradeBroker': plain,
  'Admin.RollBackBroker': plain,
  'Admin.GetUpgrade': plain,
  'Admin.DrainBroker': plain,
  'Admin.SnapshotState': plain,
  'Admin.GoOnWithout': () => ({ nothingLost: true }),
  'Admin.RewriteJournal': plain,
  'Admin.DiffConfiguration': plain,
  'Admin.ReloadConfiguration': plain,
  'Admin.ListOwners': plain,
  'Admin.GetTenantPolicy': () => ({ tenant: 'release' }),
  'Admin.SetTenantPolicy': () => {
    const rules = [{ id: 'release.free', workloads: [ORDERS], keys: [KEY], operations: ['sign'] }];
    return { tenant: 'release', content: Buffer.from(stringify({ version: 1, rules })) };
  },
  'Admin.CheckPolicy': editedPolicy,
  'Admin.ExplainPolicy': () => ({ workload: JOB, key: KEY, operation: 'sign', emergency: true }),
  'Admin.ListBudgets': plain,
  'Admin.ReloadPolicy': plain,
  'Admin.GetPolicy': async (operator) => {
    const before = (await operator.call('Admin.GetPolicy')).policyHash;
    return { edit: { before, after: operator.pick([...operator.hashes]) } };
  },
  'Admin.ListPolicies': plain,
  'Admin.ProposePolicy': async (operator) => ({
    content: await operator.edited(),
    base: operator.pick(['', ...operator.hashes]),
    forOverride: operator.pick([true, false]),
  }),
  'Admin.ActivatePolicy': async (operator) => ({
    ...(await ofPolicy(operator)),
    ...operator.pick([{ atOnce: true }, { stages: { steps: [1], holdSeconds: 1 } }]),
    override: operator.pick(['', 'a guess', '../../../etc/passwd']),
  }),
  'Admin.GetPolicyStage': plain,
  'Admin.AbortPolicyStage': plain,
  'Audit.Query': ofKey,
  'Audit.Count': () => ({ by: ['key'] }),
  'Audit.Tail': () => ({ fromLeaf: 1 }),
  'Audit.CountUses': ofVersion,
  'Audit.GetEntry': () => ({ leafIndex: 1 }),
  'Audit.GetEvidence': () => ({ digest: '0'.repeat(64) }),
  'Audit.GetAccess': ofPolicy,
  'Audit.RecordRelint': () => ({ summary: '{}' }),
  'Audit.Reconcile': plain,
  'Audit.ListFindings': ofJob,
  'Audit.Export': (operator) => ({
    since: new Date(0).toISOString(),
    until: new Date(operator.now()).toISOString(),
  }),
  'Audit.GetCheckpoint': () => ({ fresh: true, commitHeads: true }),
  'Audit.GetProof': () => ({ leafIndex: 1 }),
  'Audit.ReadTile': () => ({ path: 'checkpoint' }),
  'Audit.AttestBroker': () => ({ nonce: Buffer.alloc(32) }),
  'Approvals.List': () => ({ all: true }),
  'Approvals.Withdraw': async (operator) => ({ id: (await operator.openRequests())[0]?.id }),
  'Approvals.AcceptState': plain,
};
