/** Finds the policies and parts of policies in a page, and completes each part as its reader would. */

import { generateKeyPairSync } from 'node:crypto';
import { parse, parseAllDocuments, stringify } from 'yaml';
import { makePasskey } from '../fakes/approvals/passkey.ts';
import { blocksOf } from '../fakes/commands/guide.ts';
import { createTestPki } from '../fakes/pki.ts';

export interface Example {
  readonly line: number;
  readonly heading: string;
  readonly text: string;
  /** True if it has a `version`. It must then load as it stands. */
  readonly isWhole: boolean;
  readonly sections: Record<string, unknown>;
}

/** lastmile.yaml has `limits` too, so that section alone does not make a policy. */
const SECTIONS =
  /^(roles|tenants|approvers|groups|governance|lifecycle|keys|calendars|certificateProfiles|weights|rules)$/;
/** A list that is shown without its section belongs to the first section whose field it has. */
const SECTION_BY_FIELD = {
  operations: 'rules',
  validity: 'certificateProfiles',
  members: 'roles',
  methods: 'lifecycle',
  keys: 'keys',
};
const RULE_TERM = /^(quorum|windows|when|guards|networks|alternatives)$/;
const HERE_DOCUMENT = /^cat (>>?) \S+\.yaml <<'?(\w+)'?\n(.*?)^\2$/gms;
const ISSUER_PLACEHOLDER = '…';
const SSH_KEY_HEADER = Buffer.from('\0\0\0\x0bssh-ed25519\0\0\0\x20');

const HOST_RULE = {
  id: 'example',
  workloads: ['spiffe://example.org/workload/example'],
  keys: ['example/key'],
  operations: ['sign'],
};
const HOST_PROFILE = {
  issuer: 'self',
  subject: { CN: '*' },
  validity: { max: '365d' },
  keyUsage: ['keyCertSign', 'cRLSign'],
  ca: { pathLength: 0 },
};
const pki = await createTestPki({ notBefore: new Date('2020-01-01'), notAfter: new Date('2100-01-01') });

/** Returns the YAML texts of a block. Output and prose are quoted as `text`, but so is a quorum by itself. */
function yamlIn({ language, text }): string[] {
  if (language === 'yaml' || (language === 'text' && text.startsWith('quorum:'))) return [text];
  return [...text.matchAll(HERE_DOCUMENT)].flatMap(([whole, , , body]) => {
    if (whole.includes('lastmile.yaml <<')) return [];
    const [platform] = body.split(/^--- # tenant/m);
    const filled = platform.replaceAll(/\$[A-Z_]+_ID\b/g, HOST_RULE.workloads[0]);
    // The file that it extends ends with its rules.
    return filled.startsWith(' ') ? `rules:\n${filled}` : filled;
  });
}

function sectionsOf(value): Record<string, unknown> | undefined {
  if (Array.isArray(value)) {
    const field = Object.keys(SECTION_BY_FIELD).find((name) => value[0].id !== undefined && name in value[0]);
    return field && { [SECTION_BY_FIELD[field]]: value };
  }
  if ('operations' in value) return { rules: [value] };
  const names = Object.keys(value);
  if (names.some((name) => RULE_TERM.test(name))) return { rules: [{ ...HOST_RULE, ...value }] };
  return names.some((name) => SECTIONS.test(name)) ? value : undefined;
}

export function examplesIn(markdown: string): Example[] {
  return blocksOf(markdown).flatMap((block) =>
    yamlIn(block).flatMap((text) => {
      const sections = sectionsOf(parseAllDocuments(text)[0].toJS());
      if (sections === undefined) return [];
      // Throws if the YAML is malformed, which only other programs' templates may be.
      parse(text);
      return {
        line: block.line,
        heading: block.headings.at(-1),
        text,
        isWhole: 'version' in sections,
        sections,
      };
    }),
  );
}

/** Joins the parts of one page in order. A later entry replaces an earlier one with its id. */
export function joined(parts: readonly Example[]): Record<string, unknown> {
  const policy = {};
  for (const [name, value] of parts.flatMap(({ sections }) => Object.entries(sections))) {
    if (Array.isArray(value)) {
      const earlier = (policy[name] ?? []).filter(({ id }) => !value.some((entry) => entry.id === id));
      policy[name] = [...earlier, ...value];
    } else {
      policy[name] = name === 'governance' ? value : { ...policy[name], ...value };
    }
  }
  return policy;
}

/** Returns every value of a field, at any depth. */
function valuesOf(field: string, value: unknown): string[] {
  if (typeof value !== 'object' || value === null) return [];
  return Object.entries(value).flatMap(([name, inner]) => (name === field ? inner : valuesOf(field, inner)));
}

function newKey(method: string): object {
  if (method === 'webauthn') {
    const { publicKey, credentialId } = makePasskey();
    return { method, publicKey, credentialId };
  }
  const jwk = generateKeyPairSync('ed25519').publicKey.export({ format: 'jwk' });
  const blob = Buffer.concat([SSH_KEY_HEADER, Buffer.from(jwk.x, 'base64url')]);
  return {
    method,
    publicKey: method === 'jws' ? JSON.stringify(jwk) : `ssh-ed25519 ${blob.toString('base64')}`,
  };
}

/** Adds the people and profiles that a part refers to, and fills in its placeholders for keys and certificates. */
export function completed(sections: Record<string, unknown>): string {
  const policy = {
    version: 1,
    groups: {},
    approvers: [],
    certificateProfiles: [],
    ...structuredClone(sections),
  };
  for (const group of valuesOf('of', policy)) policy.groups[group] ??= [1, 2, 3].map((n) => `${group}-${n}`);
  for (const id of new Set(Object.values(policy.groups).flat())) {
    if (policy.approvers.some((approver) => approver.id === id)) continue;
    policy.approvers.push({
      id,
      spiffeId: `spiffe://example.org/human/${id}`,
      keys: [{ method: 'sshsig' }],
    });
  }
  for (const approver of policy.approvers) approver.keys = approver.keys.map(({ method }) => newKey(method));
  for (const id of valuesOf('profiles', policy.rules)) {
    if (!policy.certificateProfiles.some((profile) => profile.id === id))
      policy.certificateProfiles.push({ id, ...HOST_PROFILE });
  }
  for (const profile of policy.certificateProfiles) {
    if (profile.issuer.includes(ISSUER_PLACEHOLDER)) profile.issuer = pki.rootPem;
  }
  const tenantFiles = (policy.tenants ?? []).map(({ id }) => `--- # tenant ${id}\n`);
  return stringify(policy, { aliasDuplicateObjects: false }) + tenantFiles.join('');
}
