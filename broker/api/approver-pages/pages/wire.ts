/** Browser helpers shared by both pages. This file runs in the browser, so it may import only types. */

import type { PageCallName, PageRefusal, PageResponse } from '../../../proto/page-calls.ts';

/** An error returned by the broker or its gateway. The message is shown to the user. */
export class Refused extends Error {
  readonly reason: PageRefusal;

  constructor(reason: PageRefusal, message: string) {
    super(message);
    this.reason = reason;
  }
}

export function isRefusal(error: unknown, ...reasons: readonly PageRefusal[]): boolean {
  return error instanceof Refused && reasons.includes(error.reason);
}

/** The gateway answers within 15 seconds, even if the broker does not. An attachment can have a megabyte. */
const DEADLINE_MS = 20_000;
const ATTACHMENT_DEADLINE_MS = 60_000;

/** @throws Refused, with the reason `unavailable` if no answer of the broker's arrives, or if `signal` aborts */
export async function callApi<T>(name: PageCallName, body: object, signal?: AbortSignal): Promise<T> {
  // `AbortSignal.any` is missing on older phones that have passkeys.
  const controller = new AbortController();
  const abort = (): void => controller.abort();
  const deadline = setTimeout(abort, name === 'attachment' ? ATTACHMENT_DEADLINE_MS : DEADLINE_MS);
  signal?.addEventListener('abort', abort);
  let answer: PageResponse | null;
  try {
    signal?.throwIfAborted();
    const response = await fetch(`/api/${name}`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(body),
      credentials: 'same-origin',
      cache: 'no-store',
      redirect: 'error',
      signal: controller.signal,
    });
    answer = (await response.json()) as PageResponse | null;
  } catch {
    // The browser's own text, such as `TypeError: Failed to fetch`, would tell an approver nothing more.
    answer = null;
  } finally {
    clearTimeout(deadline);
    signal?.removeEventListener('abort', abort);
  }
  // A proxy may answer in the broker's place, also with JSON.
  if (answer?.ok === true && answer.body instanceof Object) return answer.body as T;
  if (answer?.ok === false && typeof answer.reason === 'string') {
    throw new Refused(answer.reason, answer.message);
  }
  throw new Refused('unavailable', 'the broker did not answer');
}

export function element<T extends HTMLElement>(id: string, kind: abstract new () => T): T {
  const element = document.getElementById(id);
  if (!(element instanceof kind)) throw new Error(`the page has no ${id}`);
  return element;
}

/** `Uint8Array.toBase64` and `fromBase64` are missing on older phones that have passkeys, such as those with iOS 17. */
export function toBase64Url(bytes: ArrayBuffer | Uint8Array): string {
  let binary = '';
  for (const byte of new Uint8Array(bytes)) binary += String.fromCharCode(byte);
  return btoa(binary).replaceAll('+', '-').replaceAll('/', '_').replace(/=+$/, '');
}

export function fromBase64(text: string): Uint8Array<ArrayBuffer> {
  const binary = atob(text.replaceAll('-', '+').replaceAll('_', '/'));
  return Uint8Array.from(binary, (character) => character.charCodeAt(0));
}

export async function sha256(bytes: Uint8Array<ArrayBuffer>): Promise<Uint8Array<ArrayBuffer>> {
  return new Uint8Array(await crypto.subtle.digest('SHA-256', bytes));
}

export function toHex(bytes: Uint8Array): string {
  return [...bytes].map((byte) => byte.toString(16).padStart(2, '0')).join('');
}

/** Returns a message for a failed WebAuthn call. Browsers deliberately withhold the exact cause. */
export function passkeyErrorMessage(error: unknown): string {
  if (error instanceof DOMException && error.name === 'NotAllowedError') {
    return 'the passkey was not used: the prompt was cancelled or timed out, or this device has no passkey for this site';
  }
  if (error instanceof DOMException && error.name === 'InvalidStateError') {
    return 'this device already has a passkey for that id: its entry is below';
  }
  return error instanceof Error ? error.message : String(error);
}
