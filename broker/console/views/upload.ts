/** Sends a file from the browser as a request's body, and reads it as `audit find --file` does. */

import { randomUUID } from 'node:crypto';
import { type FileHandle, open, unlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { SearchItem } from '../../evidence/find/search-item.ts';
import { ofOpenFile } from '../../evidence/find/search-items.ts';

/** Holds digests, but nothing of the file's content. */
export type Upload = { readonly name: string } & (
  | { readonly item: SearchItem }
  | { readonly problem: string }
);

export const UPLOAD_TYPE = 'application/octet-stream';

export const UPLOAD_SCRIPT: string = `
for (const input of document.querySelectorAll('input[type=file]')) {
  const { form } = input;
  const button = form.querySelector('button');
  const status = form.insertAdjacentElement('afterend', document.createElement('div'));
  status.role = 'status';
  const send = async (files) => {
    if (button.disabled) return;
    if (files.length !== 1) { status.textContent = 'Choose one file.'; return; }
    button.disabled = true;
    status.textContent = 'Reading the file…';
    const headers = { 'content-type': '${UPLOAD_TYPE}', prefer: 'return=minimal' };
    const address = form.action + '?' + new URLSearchParams({ name: files[0].name });
    const reply = await fetch(address, { method: 'POST', headers, body: files[0] }).catch(() => undefined);
    button.disabled = false;
    status.textContent = reply?.redirected ? '' : 'It was not sent. Check that it is a file, and that the console is still running.';
    if (reply?.redirected) location.assign(reply.url);
  };
  form.onsubmit = (event) => { event.preventDefault(); send(input.files); };
  form.ondragover = (event) => { event.preventDefault(); form.classList.add('dragging'); };
  form.ondragleave = () => form.classList.remove('dragging');
  form.ondrop = (event) => { event.preventDefault(); form.ondragleave(); send(event.dataTransfer.files); };
}`;

/** Spools the body to disk, because the signatures in a package can be anywhere in it. */
export async function readUpload(name: string, body: AsyncIterable<Uint8Array>): Promise<Upload> {
  try {
    await using spool = await namelessFile();
    for await (const chunk of body) await spool.writeFile(chunk);
    return { name, item: await ofOpenFile(name, spool) };
  } catch (error) {
    const { code, syscall } = error as NodeJS.ErrnoException;
    if (code === 'ECONNRESET') return { name, problem: `The upload of ${name} was interrupted.` };
    if (syscall === undefined) throw error;
    return {
      name,
      problem: `${name} could not be stored in ${tmpdir()} (${code}). Start the console with another TMPDIR.`,
    };
  }
}

/** The system frees the file when it is closed, however the process ends. */
async function namelessFile(): Promise<FileHandle> {
  const path = join(tmpdir(), `lastmile-upload-${randomUUID()}`);
  const file = await open(path, 'wx+', 0o600);
  await unlink(path);
  return file;
}
