/** The conformance suite for audit bundle verifiers. */

import { generateKeyPairSync, hash } from 'node:crypto';
import * as fc from 'fast-check';
import { beforeAll, expect, it } from 'vitest';
import { shownContent } from '../../broker/approvals/governed-change.ts';
import { formatHashes } from '../../broker/audit/tlog/bundle/records.ts';
import { shortProof } from '../../broker/audit/tlog/bundle/short-proof.ts';
import type { BundleReport, ProvenBundle } from '../../broker/audit/tlog/bundle/verify-bundle.ts';
import { parseWitnessPolicy } from '../../broker/audit/tlog/witness/policy.ts';
import { checkBundle } from '../../broker/cli/commands/audit/bundle/check.ts';
import { SETTLE } from '../fakes/approvals/quorum-policy.ts';
import { ExportingLog, minute } from '../fakes/audit/exporting-log.ts';
import { makeLogSigner } from '../fakes/audit/log-signer.ts';
import { withholding } from '../fakes/audit/own-trail.ts';
import { cosigned, type SampleBundle, sampleBundle } from '../fakes/audit/sample-bundle.ts';
import { inField, linesOf, sealed, tamperedBundles } from '../fakes/audit/tampered-bundle.ts';
import { jwsVoter, passkeyVoter, sshVoter } from '../fakes/bundle-voters.ts';

export type VerifyBundle = (
  bytes: Uint8Array,
  trust: {
    readonly verifierKeys?: string;
    readonly originsKeys?: string;
    readonly witnessPolicy?: string;
    readonly acceptsWithheld?: boolean;
  },
) => Promise<BundleReport>;

/** The verifier of `lastmile audit verify`, fed in chunks that split lines. */
export const ownVerifier: VerifyBundle = (
  bytes,
  { verifierKeys, originsKeys, witnessPolicy, acceptsWithheld },
) =>
  checkBundle(
    Array.from({ length: Math.ceil(bytes.length / 1000) }, (_, n) =>
      bytes.subarray(n * 1000, (n + 1) * 1000),
    ),
    {
      acceptsWithheld,
      verifierKeys: verifierKeys?.split('\n'),
      originsKeys: originsKeys?.split('\n'),
      witnessPolicy: witnessPolicy === undefined ? undefined : parseWitnessPolicy(witnessPolicy),
    },
  );

const keyOf = ({ signer }: ExportingLog) => ({ verifierKeys: signer.verifierKey });

export function describeBundleVerifier(verify: VerifyBundle): void {
  let sample: SampleBundle;
  let lines: string[];
  beforeAll(async () => {
    sample = await sampleBundle();
    lines = linesOf(sample.bytes);
  });
  const verifyLines = (changed: readonly string[]) => verify(sealed(changed), sample.trust);

  it("verifies a bundle of two brokers' audit logs against the list of log origins, across a key rotation", async () => {
    expect(await verifyLines(lines)).toMatchObject({
      verdict: 'sound',
      logs: [
        { isWitnessed: true, inPeriod: 4, outsidePeriod: 2, approved: 1 },
        { isWitnessed: true, inPeriod: 1, outsidePeriod: 0 },
      ],
      origins: { missing: [] },
    });
  });

  it('rejects a tampered audit bundle and reports which part of it was changed', async () => {
    const tampered = tamperedBundles(sample.bytes);
    expect(tampered).toHaveLength(18);
    for (const { what, part, bytes } of tampered)
      expect(await verify(bytes, sample.trust), what).toMatchObject({ verdict: 'changed', part });
  });

  it("detects an audit bundle with a line removed, or with one broker's log missing or duplicated", async () => {
    const second = lines.findLastIndex((line) => line.startsWith('checkpoint '));
    for (const [at, line] of lines.slice(0, second).entries()) {
      const report = await verifyLines(lines.toSpliced(at, 1));
      if (report.verdict !== 'sound') continue;
      // Only a policy text or a runtime manifest may be left out, and the report then counts it.
      expect(line).toMatch(/^policy |^cited .*"software-generation"/);
      const { policy = 0, software = 0 } = report.logs[0]?.lacking ?? {};
      expect(policy + software, line).toBe(1);
    }
    expect(await verifyLines(lines.slice(0, second))).toMatchObject({
      verdict: 'incomplete',
      origins: { missing: ['log.example.org/b'] },
    });
    expect(await verifyLines([...lines, ...lines.slice(second)])).toMatchObject({ part: 'origins' });
  });

  it("reports an audit bundle as incomplete if its list of the cluster's audit logs expired before the audited period ended", async () => {
    const { bytes, trust } = await sampleBundle(minute(15));
    expect(await verify(bytes, trust)).toMatchObject({ verdict: 'incomplete' });
  });

  it('rejects a bundle that claims a longer period than it proves, or attaches a policy that no audit entry refers to', async () => {
    for (const period of [`${minute(0)} ${minute(20)}`, `${minute(10)} ${minute(21)}`])
      expect(await verifyLines(lines.with(2, `period ${period}`))).toMatchObject({ part: 'period' });
    const planted = `policy sha256:${hash('sha256', 'lax')} ${btoa('lax')}`;
    expect(await verifyLines(lines.toSpliced(-1, 0, planted))).toMatchObject({ part: 'file' });
  });

  it('accepts a proof that a caller has no audit entries, and rejects a forged one for a caller that has some', async () => {
    await using log = await ExportingLog.open();
    await log.use();
    const none = await log.bundle(0, 60, log.asBroker(`${SETTLE}2`));
    expect(await verify(none, keyOf(log))).toMatchObject({ verdict: 'sound', logs: [{ inPeriod: 0 }] });
    const u64 = (n: number) => Buffer.from(n.toString(16).padStart(16, '0'), 'hex');
    const asOther = inField(1, (text) => {
      const { siblings, head } = JSON.parse(text);
      const value = Buffer.concat([
        Buffer.of(3),
        u64(head.seq),
        Buffer.from(head.head, 'base64url'),
        u64(head.leaf),
      ]);
      return JSON.stringify({
        siblings,
        other: {
          key: hash('sha256', `\x02${SETTLE}`, 'base64url'),
          value: hash('sha256', value, 'base64url'),
        },
      });
    });
    const hidden = linesOf(await log.bundle()).slice(0, -1);
    expect(await verify(sealed(hidden.with(-1, asOther(hidden.at(-1)!))), keyOf(log))).toMatchObject({
      part: 'map-proof',
    });
  });

  it('reports a bundle as incomplete if it withholds an entry or lacks attachments', async () => {
    await using log = await ExportingLog.open();
    await log.approvedUse([jwsVoter(), jwsVoter()], {
      generation: 0,
      attested: { evidence: [{ digest: 'ab' }] },
    });
    const bare = await log.bundle(0, 60, log.asBroker(SETTLE, { attachment: async () => undefined }));
    expect(await verify(bare, keyOf(log))).toMatchObject({
      verdict: 'incomplete',
      logs: [{ approved: 0, lacking: { policy: 1, evidence: 1, approval: 1, software: 1 } }],
    });
    const withheld = await log.bundle(0, 60, log.asBroker(SETTLE, { isShown: ({ seq }) => seq === 0 }));
    expect(await verify(withheld, keyOf(log))).toMatchObject({
      verdict: 'incomplete',
      logs: [{ inPeriod: 1, withheld: 1 }],
    });
  });

  it('verifies a bundle that withholds only policy texts and runtime manifests', async () => {
    await using log = await ExportingLog.open();
    await log.use({ generation: 0, policy: log.keep('policy', 'version: 1\n') });
    const bare = await log.bundle(0, 60, log.asBroker(SETTLE, { attachment: async () => undefined }));
    expect(await verify(bare, keyOf(log))).toMatchObject({
      verdict: 'sound',
      logs: [{ lacking: { policy: 1, software: 1 } }],
    });
  });

  it.each([
    ['its last entry', (log: ExportingLog) => log.use({ decision: 'deny' })],
    ['evidence', (log: ExportingLog) => log.use({ attested: { evidence: [{ digest: 'ab' }] } })],
  ])(
    'reports a bundle that withholds only %s as incomplete, unless the verifier accepts that',
    async (_, use) => {
      await using log = await ExportingLog.open();
      await use(log);
      log.kept.clear();
      const isShown = ({ decision, kind }: { decision: string; kind: string }) =>
        decision === 'allow' || kind !== 'key-use';
      const bytes = await log.bundle(0, 60, log.asBroker(SETTLE, { isShown }));
      expect(await verify(bytes, keyOf(log))).toMatchObject({ verdict: 'incomplete' });
      expect(await verify(bytes, { ...keyOf(log), acceptsWithheld: true })).toMatchObject({
        verdict: 'sound',
      });
    },
  );

  it('accepting withheld parts excuses neither a missing log nor a removed entry', async () => {
    const trust = { ...sample.trust, acceptsWithheld: true };
    const second = lines.findLastIndex((line) => line.startsWith('checkpoint '));
    expect(await verify(sealed(lines.slice(0, second)), trust)).toMatchObject({ verdict: 'incomplete' });
    expect(await verify(sealed(lines.slice(0, -1)), trust)).toMatchObject({ verdict: 'changed' });
  });

  it("verifies an audit bundle with the log's key from before or after a rotation, but not if an unknown or retired key signed it", async () => {
    await using log = await ExportingLog.open();
    const next = await log.rotateKey();
    const bytes = await log.bundle();
    for (const { verifierKey } of [log.signer, next])
      expect(await verify(bytes, { verifierKeys: verifierKey })).toMatchObject({
        verdict: 'sound',
        logs: [{ isWitnessed: false }],
      });
    const stranger = makeLogSigner(log.log.origin);
    expect(await verify(bytes, { verifierKeys: stranger.verifierKey })).toMatchObject({ part: 'checkpoint' });
    log.log.setSigner(log.signer);
    expect(await verify(await log.bundle(0, 61), keyOf(log))).toMatchObject({ part: 'checkpoint' });
  });

  it('requires a quorum of witnesses to have cosigned at the end of the period that the audit bundle covers', async () => {
    await using log = await ExportingLog.open();
    const bytes = await log.bundle();
    const by = (count: number, at: number) =>
      verify(cosigned(bytes, sample.witnesses.slice(0, count), Date.parse(minute(at)) / 1000), {
        ...keyOf(log),
        witnessPolicy: sample.trust.witnessPolicy,
      });
    expect(await by(2, 59)).toMatchObject({ verdict: 'sound' });
    expect(await by(1, 60)).toMatchObject({ part: 'cosignature' });
    expect(await by(3, 50)).toMatchObject({ part: 'period' });
    // The timestamp needs a quorum too: one witness colluding with the broker is not enough.
    const early = cosigned(bytes, sample.witnesses.slice(1), Date.parse(minute(50)) / 1000);
    const trust = { ...keyOf(log), witnessPolicy: sample.trust.witnessPolicy };
    expect(await verify(cosigned(early, sample.witnesses.slice(0, 1)), trust)).toMatchObject({
      part: 'period',
    });
  });

  describeWithheld(verify);
  describeApprovals(verify);
  describeMutations(verify, () => sample);
}

function describeWithheld(verify: VerifyBundle): void {
  it('accepts withheld entries only if the next shown entry proves that they are no key uses', async () => {
    await using log = await ExportingLog.open();
    const denials = [await log.use({ decision: 'deny' })];
    const use = await log.use();
    denials.push(await log.use({ decision: 'deny' }), await log.use({ decision: 'deny' }));
    await log.use();
    const bytes = await log.bundle();
    expect(await verify(withholding(bytes, denials), keyOf(log))).toMatchObject({
      verdict: 'sound',
      logs: [{ withheld: 3, withheldNonUses: 3 }],
    });
    for (const hidden of [[use], [use, ...denials]])
      expect(await verify(withholding(bytes, hidden), keyOf(log))).toMatchObject({ verdict: 'incomplete' });
  });

  it("does not let another subject's later leaf stand in for a withheld key use", async () => {
    await using log = await ExportingLog.open();
    await log.use();
    const decoy = await log.use({ subject: `${SETTLE}2` });
    const denial = await log.use({ decision: 'deny' });
    const shown = await log.use();
    const lines = linesOf(await log.bundle()).filter((line) => !line.startsWith('entry '));
    const { reader, size } = log.log;
    for (const leaf of [decoy, denial, shown]) {
      const proof = formatHashes(await shortProof(leaf, undefined, size, reader.nodes()));
      lines.push(`entry ${leaf} ${proof} ${Buffer.from(await reader.getEntry(leaf))}`);
    }
    expect(await verify(withholding(sealed(lines), [decoy, denial]), keyOf(log))).toMatchObject({
      verdict: 'incomplete',
    });
  });

  it('verifies votes without the policy text, and counts them separately', async () => {
    const withoutPolicy = async (...how: Parameters<ExportingLog['approvedUse']>) => {
      await using log = await ExportingLog.open();
      await log.approvedUse(...how);
      log.kept.clear();
      return await verify(await log.bundle(), keyOf(log));
    };
    const voters = [jwsVoter(), jwsVoter()];
    expect(await withoutPolicy(voters)).toMatchObject({
      verdict: 'sound',
      logs: [{ approved: 0, approvedWithoutPolicy: 1 }],
    });
    expect(await withoutPolicy(voters, { key: 'treasury/other' })).toMatchObject({ part: 'approval' });
    expect(await withoutPolicy([voters[0], { ...voters[1], sign: jwsVoter().sign }])).toMatchObject({
      part: 'approval',
    });
  });
}

function describeApprovals(verify: VerifyBundle): void {
  async function approved(...how: Parameters<ExportingLog['approvedUse']>): Promise<BundleReport> {
    await using log = await ExportingLog.open();
    await log.approvedUse(...how);
    return await verify(await log.bundle(), keyOf(log));
  }

  it.each([
    [60, { request: 'an-id' }, 'sound'],
    [26 * 60, { request: 'an-id' }, 'changed'],
    [60, {}, 'changed'],
  ])('accepts a late use of an approval only as a retry (%i minutes, %j)', async (late, more, verdict) => {
    await using log = await ExportingLog.open();
    const use = log.use.bind(log);
    log.use = (draft) => {
      log.now = minute(late);
      return use(draft);
    };
    await log.approvedUse([jwsVoter(), jwsVoter()], more);
    expect(await verify(await log.bundle(0, late + 1), keyOf(log))).toMatchObject({ verdict });
  });

  it('verifies votes of each family of JWS algorithms', async () => {
    const rsa = () => generateKeyPairSync('rsa', { modulusLength: 2048 });
    const ec = (namedCurve: string) => generateKeyPairSync('ec', { namedCurve });
    const voters = [
      jwsVoter({ alg: 'ES256', b64: false, crit: ['b64'] }, ec('P-256')),
      jwsVoter({ alg: 'ES384' }, ec('P-384')),
      jwsVoter({ alg: 'ES512' }, ec('P-521')),
      jwsVoter({ alg: 'RS256' }, rsa()),
      jwsVoter({ alg: 'PS256' }, rsa()),
    ];
    expect(await approved(voters)).toMatchObject({ verdict: 'sound', logs: [{ approved: 1 }] });
  });

  it('verifies and counts approvals copied from another broker, and rejects forged ones', async () => {
    const [voters, askedAt] = [[jwsVoter(), jwsVoter()], 'log.example.org/another'];
    expect(await approved(voters, {}, voters, { askedAt })).toMatchObject({
      verdict: 'sound',
      logs: [{ approved: 1, askedElsewhere: 1 }],
    });
    const madeUp = [voters[0]!, { ...voters[1]!, sign: jwsVoter().sign }];
    expect(await approved(madeUp, {}, voters, { askedAt })).toMatchObject({ part: 'approval' });
    expect(await approved(voters, {}, voters, { askedAt, copiedFrom: 'x' })).toMatchObject({
      part: 'approval',
    });
  });

  it('requires the votes under `all` to fill each seat', async () => {
    const voters = [jwsVoter(), jwsVoter()];
    const seated = (...seats: number[]) => approved(voters, {}, voters, undefined, seats);
    expect(await seated(1, 0)).toMatchObject({ verdict: 'sound', logs: [{ approved: 1 }] });
    for (const seats of [[0, 0], [0], [0, 1, 2]])
      expect(await seated(...seats)).toMatchObject({ part: 'approval' });
  });

  it.each([jwsVoter, sshVoter, passkeyVoter])('rejects a vote forged by the broker: %o', async (make) => {
    const [first, voter] = [jwsVoter(), make()];
    expect(await approved([first, voter])).toMatchObject({ verdict: 'sound' });
    expect(await approved([first, make()], {}, [first, voter])).toMatchObject({ part: 'approval' });
    for (const sign of [make().sign, () => voter.sign('another act')])
      expect(await approved([first, { ...voter, sign }])).toMatchObject({ part: 'approval' });
  });

  it.each([
    { key: 'treasury/other' },
    { algorithm: 'ES384' },
    { input: { kind: 'message', bytes: 21, sha256: hash('sha256', 'pay 900', 'base64url') } },
  ] as const)('rejects a key use that differs from the approved request: %j', async (done) => {
    expect(await approved([jwsVoter(), jwsVoter()], done)).toMatchObject({ part: 'approval' });
  });

  const attached = (text: string) =>
    ({ kind: 'attached', sha256: hash('sha256', text, 'base64url'), bytes: text.length }) as const;
  const certification = (digest: Buffer) =>
    shownContent('openpgp-certification', JSON.stringify({ signedDigest: digest.toString('hex') }));
  const digestInput = (digest: Buffer) => {
    const sha256 = digest.length === 32 ? digest.toString('base64url') : hash('sha256', digest, 'base64url');
    return { kind: 'digest', bytes: digest.length, sha256 } as const;
  };

  it.each([
    ['an attached message', attached('pay 1'), attached('pay 9'), { ...attached('pay 1'), kind: 'message' }],
    ...[32, 48].map(
      (bytes) =>
        [
          `an OpenPGP self-certification with a digest of ${bytes} bytes`,
          certification(Buffer.alloc(bytes, 1)),
          certification(Buffer.alloc(bytes, 2)),
          digestInput(Buffer.alloc(bytes, 1)),
        ] as const,
    ),
  ] as const)('compares the approval of %s with what was signed', async (_, own, other, input) => {
    const under = (content: typeof own) =>
      approved([jwsVoter(), jwsVoter()], { input }, undefined, undefined, undefined, content);
    expect(await under(own)).toMatchObject({ verdict: 'sound' });
    expect(await under(other)).toMatchObject({ part: 'approval' });
  });
}

const MUTATION = fc.record({
  kind: fc.constantFrom('flip', 'cut', 'insert', 'truncate'),
  at: fc.noBias(fc.nat()),
  byte: fc.nat(255),
});

function mutated(
  bytes: Buffer,
  { kind, at: anywhere, byte }: { kind: string; at: number; byte: number },
): Buffer {
  const at = anywhere % (bytes.length + (kind === 'insert' ? 1 : 0));
  if (kind === 'truncate') return bytes.subarray(0, at);
  const put = kind === 'cut' ? [] : [kind === 'flip' ? bytes[at]! ^ (1 << (byte % 8)) : byte];
  return Buffer.concat([
    bytes.subarray(0, at),
    Buffer.from(put),
    bytes.subarray(kind === 'insert' ? at : at + 1),
  ]);
}

function describeMutations(verify: VerifyBundle, sampleOf: () => SampleBundle): void {
  const numRuns = Number(process.env['LASTMILE_MUTATIONS'] ?? 150);

  it('refuses a file with any flipped bit, cut or inserted byte', async () => {
    const { bytes, trust } = sampleOf();
    const property = fc.property(MUTATION, async (mutation) => {
      expect(await verify(mutated(bytes, mutation), trust)).toMatchObject({ verdict: 'changed' });
    });
    await fc.assert(property, { numRuns: Math.ceil(numRuns / 3) });
  });

  it('rejects a mutated bundle even if its digest is recomputed, unless the only effect is to lose witness cosignatures', async () => {
    const { bytes, trust } = sampleOf();
    const lines = linesOf(bytes);
    const before = (await verify(bytes, trust)) as ProvenBundle;
    // The period is unsigned: any period between the same commitments is equally valid.
    const fields = lines.flatMap((line, at) =>
      line.startsWith('period ') ? [] : line.split(' ', 5).map((_, field) => [at, field] as const),
    );
    const property = fc.property(
      fc.noBias(fc.constantFrom(...fields)),
      MUTATION,
      async ([at, field], mutation) => {
        const parts = lines[at]!.split(' ');
        // Mutate base64 fields before encoding them. Otherwise few mutations would get past the decoder.
        const encoding = /^[\w+/]{40,}=*$/.test(parts[field]!) ? 'base64' : 'latin1';
        parts[field] = mutated(Buffer.from(parts[field]!, encoding), mutation).toString(encoding);
        const after = await verify(sealed(lines.with(at, parts.join(' '))), trust);
        if (after.verdict === 'changed') return;
        const logs = before.logs.map((log, n) => ({
          ...log,
          cosigners: log.cosigners.filter(({ name }) =>
            after.logs[n]?.cosigners.some((one) => one.name === name),
          ),
        }));
        expect(after).toEqual({ ...before, logs });
      },
    );
    await fc.assert(property, { numRuns });
  });
}
