import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { isKeyName } from '../../../../policy/names/key-name.ts';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';
import { refusal } from '../../../../test/fakes/network/fake-broker.ts';
import { planAdoption } from './adoption-plan.ts';
import { cbomOf } from './cbom.ts';
import type { InventoryObject } from './token-inventory.ts';

function rsa(more: Partial<InventoryObject> = {}): InventoryObject {
  return {
    ...{ token: 'a', kind: 'private-key', ckaId: '01', label: 'old', keyType: 'RSA', parameters: '' },
    ...{ bits: 2048, flags: ['sign', 'decrypt', 'sensitive'], unreadFlags: [], certificate: null },
    ...{ algorithms: ['RS256', 'PS256', 'RSA-OAEP-256'], algorithm: 'RSA-2048', postQuantum: false },
    ...{ key: '', version: 0, state: '', users: null, lastUsedAt: '' },
    ...more,
  };
}

describe('the plan for adopting existing HSM keys', () => {
  it.each(['../../lastmile/log', '..', '', 'a/b', '\x1b[2J\n', '鍵', 'x'.repeat(500)])(
    'derives unique, valid key names without extra path segments for two objects labelled %j',
    (label) => {
      const names = planAdoption([rsa({ label }), rsa({ label, ckaId: '02' })], 'p', []).adopt.map(
        ({ key }) => key,
      );
      expect(new Set(names).size).toBe(2);
      expect(names.filter((name) => !isKeyName(name) || !/^p\/[^/]+$/.test(name))).toEqual([]);
    },
  );

  it('adopts a dual-use RSA key for signing, and a key that cannot sign for encryption', () => {
    const objects = [rsa(), rsa({ ckaId: '02', flags: ['decrypt', 'sensitive'] })];
    expect(planAdoption(objects, 'p', []).adopt).toMatchObject([
      { key: 'p/old', purpose: 'sign', algorithm: 'RS256' },
      { key: 'p/old-02', purpose: 'encrypt', algorithm: 'RSA-OAEP-256' },
    ]);
  });

  it.each<[string, InventoryObject[]]>([
    ['extractable', [rsa({ flags: ['sign', 'sensitive', 'extractable'] })]],
    ['not sensitive', [rsa({ flags: ['sign'] })]],
    ['neither signing nor', [rsa({ flags: ['unwrap', 'sensitive'] })]],
    ['no algorithm', [rsa({ algorithms: [] })]],
    ['needs a CKA_ID', [rsa({ ckaId: '' })]],
    ['same CKA_ID', [rsa(), rsa()]],
    ['public key is not on', [rsa({ keyType: 'EC', algorithms: ['ES256'] })]],
    ['a Lastmile broker created it', [rsa({ ckaId: 'ab'.repeat(16), label: 'lastmile/log#1' })]],
    ['a Lastmile broker created it', [rsa({ ckaId: 'ab', label: 'app/jwt#1~0123abcd' })]],
    ['copy of first', [rsa(), rsa({ token: 'b', key: 'first' })]],
  ])('skips a key and says why: %s', (why, objects) => {
    const { adopt, skipped } = planAdoption(objects, 'p', []);
    expect([adopt, skipped[0]?.why]).toEqual([[], expect.stringContaining(why)]);
  });

  it('adopts no secret key while a token could not be listed', () => {
    const aes = rsa({ kind: 'secret-key', ckaId: '02', keyType: 'AES', algorithms: ['A256GCM'] });
    expect(planAdoption([rsa(), aes], 'p', []).adopt).toHaveLength(2);
    expect(planAdoption([rsa(), aes], 'p', [], false).adopt).toMatchObject([{ ckaId: '01' }]);
  });

  it('adopts a key with a long CKA_ID, as Cloud KMS has', () => {
    expect(planAdoption([rsa({ ckaId: 'ab'.repeat(200) })], 'p', []).adopt).toHaveLength(1);
  });

  it('imports a key that exists on two tokens only once, and skips a key whose possible names are already taken', () => {
    expect(planAdoption([rsa(), rsa({ token: 'b' })], 'p', []).adopt).toMatchObject([{ token: 'a' }]);
    expect(planAdoption([rsa()], 'p', ['p/old', 'p/old-01']).skipped[0]?.why).toContain('is taken');
  });
});

describe('the CBOM', () => {
  const assets = (...objects: InventoryObject[]) => {
    const { components } = cbomOf({ tokens: [], objects, omissions: [], gaps: [] }) as {
      components: Record<string, unknown>[];
    };
    return Object.fromEntries(components.map((one) => [one['bom-ref'], one['cryptoProperties']]));
  };

  it.each([
    ['RSA-1024', 'RSA', 'pke', '1.2.840.113549.1.1.1'],
    ['EC-P-256', 'EC', 'signature', '1.2.840.10045.2.1'],
    ['ML-DSA-65', 'ML_DSA', 'signature', '2.16.840.1.101.3.4.3.18'],
    ['AES-256', 'AES', 'block-cipher', '2.16.840.1.101.3.4.1'],
    ['0x80000001', '0x80000001', 'unknown', undefined],
  ])('reports the cryptographic primitive and OID of %s', (algorithm, keyType, primitive, oid) => {
    expect(assets(rsa({ algorithm, keyType }))[`algorithm:${algorithm}`]).toMatchObject({
      oid,
      algorithmProperties: { primitive },
    });
  });

  it('links a certificate to its signature algorithm, and to the key on its own token', () => {
    const certificate = rsa({ kind: 'certificate', keyType: 'X.509', parameters: 'ecdsa-with-SHA256' });
    const signatureAlgorithmRef = 'algorithm:ecdsa-with-SHA256';
    expect(
      assets(certificate, rsa({ kind: 'public-key' }), rsa(), { ...certificate, token: 'b' }),
    ).toMatchObject({
      'object:0': { certificateProperties: { subjectPublicKeyRef: 'object:1', signatureAlgorithmRef } },
      'object:3': { certificateProperties: { subjectPublicKeyRef: undefined } },
      [signatureAlgorithmRef]: {
        algorithmProperties: { primitive: 'signature', nistQuantumSecurityLevel: 0 },
      },
    });
  });
});

describe('lastmile inventory', () => {
  let shell: CommandLine;
  beforeAll(async () => {
    shell = await CommandLine.start();
    shell.answers('Query', {});
  });
  afterAll(() => shell.stop());
  beforeEach(() => {
    shell.answers('ListTokens', { tokens: [{ name: 'a' }] });
    shell.answers('Count', {});
    shell.broker.answers.set('ListTokenObjects', ({ cursor }) =>
      cursor === ''
        ? { objects: [rsa(), rsa({ kind: 'public-key' })], cursor: 'more' }
        : { objects: [rsa({ ckaId: '02', keyType: 'ML_DSA' }), rsa({ ckaId: '03', keyType: '0x80000001' })] },
    );
  });

  it('reports a change only if it adopted a key', async () => {
    const changed = async (flag: string) =>
      JSON.parse((await shell.run(['inventory', '--adopt', flag, '--json'])).out).changed;
    shell.answers('ListKeyVersions', {});
    shell.answers('ImportKey', {});
    shell.answers('GetAccess', { policy: Buffer.from('version: 1\n') });
    expect(await changed('--dry-run')).toBe(false);
    expect(await changed('--yes')).toBe(true);
  });

  it.each([
    ['allow', '**', [], false],
    ['allow', '*/*', [], false],
    ['allow', 'legacy/*', ['created'], false],
    ['allow', 'legacy/*', [], true],
    ['allow', 'legacy/*', ['bound', 'created'], true],
    ['allow', 'other/*', ['created'], true],
    ['deny', '**', [], true],
  ])(
    'beside a rule to %s %s, and a key whose versions are %j, adopts: %s',
    async (effect, keys, versions, adopts) => {
      const rule = {
        id: 'old',
        effect,
        workloads: ['spiffe://example.org/a'],
        keys: [keys],
        operations: ['all'],
      };
      if (effect === 'allow') rule.operations = ['sign'];
      const imported: unknown[] = [];
      shell.answers('GetAccess', { policy: Buffer.from(JSON.stringify({ version: 1, rules: [rule] })) });
      shell.answers('ListKeyVersions', {
        keys: versions.map((provenance) => ({ key: 'legacy/jwt', provenance })),
      });
      shell.broker.answers.set('ImportKey', (request) => {
        imported.push(request);
        return {};
      });
      const { code, err } = await shell.run(['inventory', '--adopt', '--prefix', 'legacy', '--yes']);
      expect([code, imported.length > 0], err).toEqual([adopts ? 0 : 1, adopts]);
      expect(err.includes('the rule `old` would let its workloads use legacy/')).toBe(!adopts);
    },
  );

  it('fits 3,000 versions on one screen, with a line for each key, and keeps every row for --details and pipes', async () => {
    const versions = Array.from({ length: 3000 }, (_, i) => ({
      key: `app/k${Math.floor(i / 10)}`,
      version: (i % 10) + 1,
      state: 'active',
    }));
    const objects = versions.map((one, i) => rsa({ ...one, ckaId: `a${i}`, label: one.key }));
    shell.answers('ListTokenObjects', { objects: [...objects, rsa({ flags: ['extractable'] })] });
    shell.answers('ListKeyVersions', {
      keys: [...versions, { key: 'app/k1', version: 11, state: 'active' }],
    });
    const { out } = await shell.run(['inventory'], { isTTY: true });
    const lines = out.trimEnd().split('\n');
    expect(lines[0]).toBe('Conclusion: Found 301 keys: 300 managed and 1 unmanaged.');
    expect(lines.length).toBeLessThanOrEqual(36);
    expect(lines.filter((line) => line.length > 100)).toEqual([]);
    expect(out).toContain('lastmile inventory --adopt --dry-run');
    expect(out).toContain('old: RSA-2048 private-key on a, MAY BE COPIED');
    expect(out).toContain('app/k0: current version 10, RSA-2048 on a, no logged use');
    expect(out).toContain('app/k1: current version 11, not in this listing');
    const piped = (await shell.run(['inventory'])).out;
    expect(piped.match(/^a +private-key/gm)).toHaveLength(3001);
    expect((await shell.run(['inventory', '--details'], { isTTY: true })).out).toBe(piped);
  });

  it('concludes nothing on a terminal from a partial history or an unreadable catalog', async () => {
    shell.answers('ListTokenObjects', { objects: [rsa({ key: 'app/k', version: 1 })] });
    shell.answers('Count', { scoped: true });
    shell.broker.answers.set('ListKeyVersions', () => {
      throw refusal('POLICY_DENIED', 'no');
    });
    const { code, out } = await shell.run(['inventory'], { isTTY: true });
    expect(code).toBe(5);
    expect(out).toMatch(/^INCOMPLETE.*app\/k: current version unknown, RSA-2048 on a, use unknown/s);
    expect(out).not.toContain('no use');
  });

  it('reads every page, and counts a key pair once', async () => {
    const { code, out } = await shell.run(['inventory']);
    expect(out).toContain('not post-quantum: 1 of 3 keys, and 1 could not be classified');
    expect(code).toBe(0);
  });

  it.each([
    ['were pruned', { start: { prunedBefore: 9 } }],
    ['created by a restore', { start: { restoredAt: '2026-01-01T00:00:00.000Z' } }],
    ['only part of the log', { scoped: true }],
    ['other brokers', { otherOrigins: ['example.org/b'] }],
  ])('exits 5 and marks the CBOM incomplete if the audit history is partial: %s', async (why, answer) => {
    shell.answers('Count', answer);
    const { code, out, err } = await shell.run(['inventory', '--cbom', '-']);
    expect([code, err]).toEqual([5, expect.stringContaining(why)]);
    expect(JSON.parse(out).compositions).toEqual([{ aggregate: 'incomplete' }]);
  });

  it.each([
    [['--token', 'z'], 1, 'choose from a'],
    [['--yes'], 2, 'need --adopt'],
    [['--adopt', '--prefix', 'lastmile/x'], 2, 'outside `lastmile`'],
  ])('rejects the invalid arguments %j with an explanation', async (argv, code, message) => {
    expect(await shell.run(['inventory', ...argv])).toMatchObject({
      code,
      err: expect.stringContaining(message),
    });
  });
});
