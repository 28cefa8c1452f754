/**
 * Script of the enrolment page. It prints a new passkey's policy entry and sends nothing to the broker.
 *
 * An authenticator reveals a public key only once, so the browser keeps every entry. None of it is secret.
 */

import { createPasskey } from './new-passkey.ts';
import { element, sha256, toBase64Url, toHex } from './wire.ts';

const STORAGE_KEY = 'lastmile-passkeys';

interface Entry {
  readonly approver: string;
  /** Both in base64url. */
  readonly credentialId: string;
  readonly publicKey: string;
  readonly fingerprint: string;
}

const message = element('message', HTMLElement);
const approverBox = element('approver', HTMLInputElement);
const furtherBox = element('is-further', HTMLInputElement);
const copied = element('copied', HTMLElement);

/** Newest first. */
let entries: readonly Entry[] = [];
let shown: Entry | undefined;
let isCreating = false;

/** Reads the storage before each use, because another tab may have added an entry. */
function loadEntries(): void {
  try {
    const stored = JSON.parse(localStorage.getItem(STORAGE_KEY) ?? '[]') as Entry[];
    const isStored = (entry: Entry): boolean => stored.some((one) => one.credentialId === entry.credentialId);
    entries = [...entries.filter((entry) => !isStored(entry)), ...stored];
  } catch {
    // `keep` warns if the storage is blocked, and replaces it if it is unreadable.
  }
}

function keep(entry: Entry): void {
  loadEntries();
  entries = [entry, ...entries];
  try {
    localStorage.setItem(STORAGE_KEY, JSON.stringify(entries));
  } catch {
    showMessage(
      'This browser cannot keep the entry. Copy it and its fingerprint before you leave this page.',
    );
  }
}

function entriesOf(approver: string): readonly Entry[] {
  loadEntries();
  return entries.filter((entry) => entry.approver === approver);
}

function policyText({ approver, credentialId, publicKey }: Entry, isFurther: boolean): string {
  // The values are quoted, because YAML would parse some as numbers.
  const key = `      - { method: webauthn, credentialId: "${credentialId}", publicKey: "${publicKey}" }`;
  if (isFurther) return `      # Administrator: add this line to the keys of "${approver}"\n${key}\n`;
  return [
    'approvers:',
    `  - id: "${approver}"`,
    // The policy is invalid until the administrator, who vouches for this person, has replaced the placeholder.
    "    spiffeId: FILL-IN # Administrator: write this person's SPIFFE ID, or none",
    '    keys:',
    key,
    '',
  ].join('\n');
}

function fingerprintText({ fingerprint }: Entry): string {
  return `SHA-256 of publicKey: ${fingerprint}`;
}

function drawBlock(): void {
  if (shown !== undefined) element('block', HTMLElement).textContent = policyText(shown, furtherBox.checked);
  copied.textContent = '';
}

function showEntry(entry: Entry): void {
  shown = entry;
  drawBlock();
  element('fingerprint', HTMLElement).textContent = fingerprintText(entry);
  const others = entries.filter(({ credentialId }) => credentialId !== entry.credentialId);
  element('earlier-entries', HTMLElement).replaceChildren(...others.map(earlierEntry));
  element('earlier', HTMLElement).hidden = others.length === 0;
  element('result', HTMLElement).hidden = false;
}

function earlierEntry(entry: Entry): HTMLElement {
  const block = document.createElement('pre');
  block.textContent = `${policyText(entry, false)}# ${fingerprintText(entry)}\n`;
  return block;
}

function showMessage(text: string): void {
  message.textContent = text;
  if (text !== '') message.scrollIntoView({ block: 'nearest' });
}

async function enrol(approver: string): Promise<void> {
  if (isCreating) return;
  isCreating = true;
  showMessage('');
  try {
    const existing = entriesOf(approver).map(({ credentialId }) => credentialId);
    const { credentialId, publicKey } = await createPasskey(approver, existing);
    const entry = {
      approver,
      credentialId: toBase64Url(credentialId),
      publicKey: toBase64Url(publicKey),
      fingerprint: toHex(await sha256(publicKey)),
    };
    keep(entry);
    furtherBox.checked = existing.length > 0;
    showEntry(entry);
    element('result', HTMLElement).querySelector('h2')?.focus();
  } catch (error) {
    showMessage(error instanceof Error ? error.message : String(error));
  } finally {
    isCreating = false;
  }
}

function restore(): void {
  loadEntries();
  const [latest] = entries;
  if (latest !== undefined) showEntry(latest);
}

element('enrol-form', HTMLFormElement).addEventListener('submit', (event) => {
  event.preventDefault();
  const [existing] = entriesOf(approverBox.value);
  if (existing === undefined) {
    void enrol(approverBox.value);
    return;
  }
  showEntry(existing);
  showMessage(`You already created a passkey for ${existing.approver} in this browser. Its entry is below.`);
});
element('another', HTMLButtonElement).addEventListener('click', () => {
  if (shown !== undefined) void enrol(shown.approver);
});
furtherBox.addEventListener('change', drawBlock);
element('copy', HTMLButtonElement).addEventListener('click', async () => {
  try {
    await navigator.clipboard.writeText(element('block', HTMLElement).textContent ?? '');
    copied.textContent = 'Copied.';
  } catch {
    copied.textContent = 'The browser denied clipboard access. Select and copy the text instead.';
  }
});
// This comes after the browser has restored the checkbox, and also on the way back from its cache.
window.addEventListener('pageshow', restore);
