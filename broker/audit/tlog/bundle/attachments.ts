/** Checks a bundle's policy texts, evidence and cited entries against the entries that refer to them. */

import { hash } from 'node:crypto';
import { decodeBase64 } from '../hash.ts';
import { BundleError, checkBundlePart } from './records.ts';
import {
  type AttachmentType,
  type EntryJson,
  RECENT,
  type Reference,
  referencesOf,
  remember,
} from './references.ts';

/** Tracks the recent attachments in one log's section. Methods throw BundleError. */
export class Attachments {
  readonly #recent = {
    policy: new Map<string, Uint8Array>(),
    evidence: new Map<string, Uint8Array>(),
    cited: new Map<string, EntryJson>(),
  };
  /** `TYPE NAME` of attachments since the last entry. The next entry must cite them all to authenticate them. */
  readonly #unclaimed = new Set<string>();

  addContent(type: 'policy' | 'evidence', name: string, base64: string): void {
    const bytes = checkBundlePart(type, () => decodeBase64(base64));
    if (name !== (type === 'policy' ? 'sha256:' : '') + hash('sha256', bytes))
      throw new BundleError(type, `the ${type} does not match the digest in its name`);
    this.#add(type, this.#recent[type], name, bytes);
  }

  /** @param entry must already have a verified inclusion proof */
  addCited(leafIndex: number, entry: EntryJson): void {
    this.#add('cited', this.#recent.cited, String(leafIndex), entry);
  }

  policy(name: string): Uint8Array | undefined {
    return this.#recent.policy.get(name);
  }

  evidence(digest: string): Uint8Array | undefined {
    return this.#recent.evidence.get(digest);
  }

  cited(leafIndex: number): EntryJson | undefined {
    return this.#recent.cited.get(String(leafIndex));
  }

  /** @returns the kinds of attachment that the entry refers to but the bundle lacks */
  claim(entry: EntryJson): Reference['what'][] {
    const lacking: Reference['what'][] = [];
    for (const { type, name, what } of referencesOf(entry)) {
      if (this.#unclaimed.size > 0) this.#unclaimed.delete(`${type} ${name}`);
      if (!this.#recent[type].has(name) && !lacking.includes(what)) lacking.push(what);
    }
    this.requireClaimed();
    return lacking;
  }

  requireClaimed(): void {
    for (const name of this.#unclaimed) throw new BundleError('file', `no entry refers to ${name}`);
  }

  #add<T>(type: AttachmentType, recent: Map<string, T>, name: string, value: T): void {
    remember(recent, name, value, 2 * RECENT[type]);
    this.#unclaimed.add(`${type} ${name}`);
    if (this.#unclaimed.size > 2 * RECENT.cited) this.requireClaimed();
  }
}
