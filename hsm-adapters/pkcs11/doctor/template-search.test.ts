import { expect, test } from 'vitest';
import { callsOf, MlDsaCryptoki } from '../../../test/fakes/modules/ml-dsa-cryptoki.ts';
import { generic } from '../../profiles/generic.ts';
import type { DoctorFinding } from '../../protocol/doctor-frames.ts';
import { CKA } from '../cryptoki/constants.ts';
import { CkrError } from '../cryptoki/cryptoki.ts';
import { OverrideSearch } from './override-search.ts';
import { ProbeKeys } from './probe-keys.ts';

type Template = Map<number, unknown>;
const DEVICE_ERROR = 0x30;

/** Searches on a token that passes each private template to `accepts`. */
async function search(accepts: (template: Template) => boolean, { cryptoki } = new MlDsaCryptoki()) {
  const generate = cryptoki.generateKeyPair.bind(cryptoki);
  cryptoki.generateKeyPair = (session, how, half, own) => {
    if (accepts(new Map(own.map(({ type, value }) => [type, value]))))
      return generate(session, how, half, own);
    throw new CkrError(DEVICE_ERROR, 'C_GenerateKeyPair');
  };
  const told: DoctorFinding[] = [];
  const tell = (finding: DoctorFinding) => void told.push(finding);
  const keys = new ProbeKeys(callsOf(cryptoki), tell);
  const trials = { keys, tell, listed: new Set<number>(), use: async () => undefined };
  const unfixable = await new OverrideSearch(generic, {}, trials).templates();
  return { unfixable, overrides: told.findLast((one) => one.kind === 'fix')?.overrides };
}

const omitted = (attribute: string) => ({ attribute, value: 'omit', keys: ['ml-dsa'], object: 'private' });

test.each<[object, (template: Template) => boolean]>([
  [{ maxLabelBytes: 128 }, (one) => String(one.get(CKA.LABEL)).length <= 128],
  [
    { idFormat: 'alphanumeric', labelFormat: 'alphanumeric', maxLabelBytes: 62 },
    (one) => [CKA.ID, CKA.LABEL].every((type) => /^[a-z0-9]{1,62}$/.test(String(one.get(type)))),
  ],
  [{ idBytes: 2 }, (one) => (one.get(CKA.ID) as Buffer).length === 2],
  [
    { omits: ['CKA_DERIVE'], templates: [omitted('CKA_UNWRAP'), omitted('CKA_DECRYPT')] },
    (one) => ![CKA.DERIVE, CKA.UNWRAP, CKA.DECRYPT].some((type) => one.has(type)),
  ],
])(
  'finds exactly the profile overrides that make the token accept a key template: %j',
  async (overrides, accepts) => {
    expect(await search(accepts)).toEqual({ overrides, unfixable: [] });
  },
);

test('suggests no profile overrides if key generation failed only temporarily', async () => {
  let calls = 0;
  const isBusy = (one: Template) => one.get(CKA.TOKEN) === true && ++calls < 4;
  expect(await search((one) => !isBusy(one))).toEqual({ overrides: undefined, unfixable: [] });
});

test('does not suggest omitting CKA_SENSITIVE if the generated key would then not be sensitive', async () => {
  expect(await search((one) => !one.has(CKA.SENSITIVE))).toEqual({
    overrides: undefined,
    unfixable: [expect.stringContaining('CKA_SENSITIVE is false')],
  });
});

test('reports a key whose attributes cannot be read back as a read-back failure, not a rejected template', async () => {
  const token = new MlDsaCryptoki();
  token.attribute = () => {
    throw new CkrError(6, 'C_GetAttributeValue');
  };
  const { unfixable } = await search(() => true, token);
  expect(unfixable).toEqual([expect.stringContaining('creates ml-dsa keys, but they fail the read-back')]);
});

test("blames the token's storage, not CKA_TOKEN, if it creates only session keys", async () => {
  const { unfixable } = await search((one) => one.get(CKA.TOKEN) !== true);
  expect(unfixable).toEqual([expect.stringMatching(/cannot store keys .*CKR_DEVICE_ERROR/)]);
});
