/** Generates the CKA_ID and CKA_LABEL of a new key, in a form that the profiles of its tokens accept. */

import { randomBytes, randomInt } from 'node:crypto';
import type { NewObject } from '../adapter.ts';
import type { Profile } from './profile.ts';

const ID_BYTES = 16;
const MAX_KEY_NAME_BYTES = 128;

/** True if a foreign object may have this CKA_ID by chance. Only the label then proves who created an object. */
export function isShortId(ckaId: string): boolean {
  return ckaId.length < 2 * ID_BYTES;
}

/** The label is the end of `name`, which has the version. With a short CKA_ID, a random suffix makes it unique. */
export function newIdentifiers(
  name: string,
  profiles: readonly Pick<Profile, 'idFormat' | 'idBytes' | 'labelFormat' | 'maxLabelBytes'>[],
): Pick<NewObject, 'ckaId' | 'label'> {
  const lengths = profiles.flatMap(({ idBytes }) => idBytes ?? []);
  const isText = profiles.some(({ idFormat }) => idFormat === 'alphanumeric');
  // YubiHSM 2 reserves the IDs 0000 and ffff.
  const id = Array.from({ length: lengths.length === 0 ? ID_BYTES : Math.min(...lengths) }, () =>
    isText ? randomInt(36).toString(36).charCodeAt(0) : randomInt(1, 255),
  );
  const ckaId = Buffer.from(id).toString('hex');
  let label = isShortId(ckaId) ? `${name}~${randomBytes(4).toString('hex')}` : name;
  if (profiles.some(({ labelFormat }) => labelFormat === 'alphanumeric'))
    label = label.replace('#', 'v').replaceAll(/[^a-z0-9]/gi, '');
  // Key names are ASCII.
  return { ckaId, label: label.slice(-Math.min(255, ...profiles.flatMap((one) => one.maxLabelBytes ?? []))) };
}

/** True if `label` has the form that `newIdentifiers` gives to a key version. */
export function isGeneratedLabel(label: string, profile?: Pick<Profile, 'labelFormat'>): boolean {
  const form =
    profile?.labelFormat === 'alphanumeric' ? /^\w+v\d+([0-9a-f]{8})?$/ : /^[\w./-]+#\d+(~[0-9a-f]{8})?$/;
  return form.test(label);
}

/** Names a test key of `doctor`. The name is as long as a key's can be, and has every kind of character that the label keeps. */
export function testKeyIdentifiers(profile: Profile): Pick<NewObject, 'ckaId' | 'label'> {
  const start = profile.labelFormat === 'alphanumeric' ? 'lastmiledoctor' : 'lastmile/doctor-test_key.';
  const end = `doctor${randomBytes(6).toString('hex')}`;
  return newIdentifiers(`${start.padEnd(MAX_KEY_NAME_BYTES - end.length, 'x')}${end}#1000`, [profile]);
}
