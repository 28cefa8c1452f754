/** Attests three brokers, each with its own swtpm, after every stage of the high-value journey. */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { parse } from 'yaml';
import { connectControl } from '../../../broker/client/control-client.ts';
import type { Guide } from '../../fakes/commands/guide.ts';
import { type Swtpm, startSwtpm } from '../../fakes/identity/swtpm.ts';
import { FakeBroker } from '../../fakes/network/fake-broker.ts';
import type { Site } from '../harness/site.ts';
import { connectOptions } from '../rotation/direct.ts';
import type { Feature } from './feature.ts';
import { operate } from './operate.ts';

const tpms: Swtpm[] = [];
const ATTEST = 'audit attest-broker --expect brokers.yaml';
let guide: Guide;
/** The first broker's evidence from an earlier attestation. */
let recorded: Buffer;

const mismatch = (text: string) => ({ code: 4, out: expect.stringContaining(text) });

/** Attests `home` through a proxy that has `keyHolder`'s TLS key and applies `change` to each response. */
async function attestThroughProxy(home: Site, keyHolder: Site, change = {}) {
  const pem = (name: string) => keyHolder.read(`.lastmile/svid/${name}.pem`).toString();
  await using control = await connectControl(connectOptions(home, 'operator', 'control'));
  const proxy = await FakeBroker.start(
    { certificate: pem('svid'), key: pem('svid_key') },
    pem('svid_bundle'),
  );
  proxy.answers.set('AttestBroker', async (request) => ({
    ...(await control.audit('AttestBroker', request)),
    ...change,
  }));
  return await operate(home)
    .attempt(`${ATTEST} --control ${proxy.target}`)
    .finally(() => proxy.stop());
}

export const brokerAttestation: Feature = {
  async configure(deployment) {
    guide = deployment.guide('docs/guides/attest-the-broker.md');
    const { evidence } = parse(guide.take('1.')).broker;
    for (const site of deployment.sites) {
      const tpm = deployment.opened.adopt(await startSwtpm(undefined), (one) => one.stop());
      await tpm.extend(11, 'the image');
      tpms.push(tpm);
      site.editConfig((config) => {
        config.broker.evidence = { ...evidence, tcti: tpm.tcti };
      });
    }
    const pins = { EK_HEX: tpms.map(({ ek }) => ek).join('", "'), PCR11_HEX: await tpms[0]!.pcr(11) };
    deployment.home.write('brokers.yaml', guide.take('2.', pins));
  },
  steps: {
    'first use': [
      [
        'an auditor attests the brokers as the guide describes',
        async () => {
          await guide.follow('3.');
          expect(guide.left()).toEqual([]);
        },
      ],
      [
        "tpm2_checkquote accepts a broker's quote only with its binding",
        async ({ home, operator }) => {
          const { target } = connectOptions(home, 'operator', 'control');
          const [{ bound, evidence }] = (await operator.json(`${ATTEST} --control ${target}`)).brokers;
          const tpm = tpms[0]!;
          recorded = Buffer.from(evidence, 'base64');
          for (const name of ['akPublic', 'quote', 'signature'])
            writeFileSync(join(tpm.directory, name), JSON.parse(recorded.toString())[name], 'base64');
          const check = (value: string) =>
            tpm.tool(`checkquote -u akPublic -m quote -s signature -g sha256 -q ${value}`);
          await check(bound.binding);
          await expect(check(bound.nonce)).rejects.toThrow(/nonce/);
        },
      ],
      [
        "replayed evidence fails, even from a server with the broker's TLS key",
        async ({ home }) =>
          expect(await attestThroughProxy(home, home, { evidence: recorded })).toMatchObject(
            mismatch('EVIDENCE_WRONG_HOLDER'),
          ),
      ],
      [
        "evidence fails when a server with another member's TLS key relays it",
        async ({ home, sites }) =>
          expect(await attestThroughProxy(home, sites[1]!)).toMatchObject(mismatch('another TLS key')),
      ],
    ],
    'database restore': [
      [
        'a changed PCR on one broker fails until the auditor pins the new value',
        async ({ home, operator }) => {
          await tpms[2]!.extend(11, 'another image');
          expect(await operator.attempt(ATTEST)).toMatchObject(
            mismatch('pcr11 does not have an expected value'),
          );
          const expected = parse(home.read('brokers.yaml').toString());
          expected.require.pcr11.push(await tpms[2]!.pcr(11));
          home.write('brokers.yaml', JSON.stringify(expected));
        },
      ],
    ],
  },
  always: [
    'each broker attests itself with its own TPM',
    async ({ operator, sites }) => {
      const { brokers } = await operator.json(ATTEST);
      expect(brokers.map(({ measured }) => measured.ek).sort()).toEqual(
        sites.map((_, i) => tpms[i]!.ek).sort(),
      );
    },
  ],
};
