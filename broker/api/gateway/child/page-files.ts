/** Reads the files of the approvers' pages into memory, while the process may still read files. */

import { readdirSync, readFileSync } from 'node:fs';
import { stripTypeScriptTypes } from 'node:module';

export interface PageFile {
  readonly type: string;
  readonly content: Buffer;
}

const DIRECTORY = new URL('../../approver-pages/pages/', import.meta.url);
/** In a source checkout the scripts are TypeScript, and their types are stripped here. */
const EXTENSION = import.meta.url.endsWith('.ts') ? '.ts' : '.js';

export function readPageFiles(): ReadonlyMap<string, PageFile> {
  const html = (name: string): PageFile => ({
    type: 'text/html; charset=utf-8',
    content: readFileSync(new URL(`${name}.html`, DIRECTORY)),
  });
  const files = new Map<string, PageFile>([
    ['/', html('index')],
    ['/enrol', html('enrol')],
    [
      '/pages.css',
      { type: 'text/css; charset=utf-8', content: readFileSync(new URL('pages.css', DIRECTORY)) },
    ],
  ]);
  for (const script of readdirSync(DIRECTORY).filter((file) => file.endsWith(EXTENSION))) {
    const source = readFileSync(new URL(script, DIRECTORY), 'utf8');
    const content = Buffer.from(EXTENSION === '.ts' ? stripTypeScriptTypes(source) : source);
    const file = { type: 'text/javascript; charset=utf-8', content };
    // The HTML references `.js`, but scripts import each other by their source extension.
    files.set(`/${script.slice(0, -EXTENSION.length)}.js`, file);
    files.set(`/${script}`, file);
  }
  return files;
}
