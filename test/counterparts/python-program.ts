import { join } from 'node:path';
import { ownProtoFiles } from '../conformance/contract.ts';
import { built, HERE, must, put, ROOT } from './support.ts';

const PROTO = join(ROOT, 'broker/proto');
const REQUIREMENTS = join(HERE, 'python/requirements.txt');

/** Returns a Python that has PyPI's grpcio, and the folder of the stubs that it generated. */
export async function stockPython(): Promise<{ python: string; stubs: string }> {
  const place = await built('python-client', [REQUIREMENTS, PROTO], async (directory) => {
    await must('python3', ['-m', 'venv', join(directory, 'venv')]);
    const inside = join(directory, 'venv/bin/python');
    const pip = ['-m', 'pip', 'install', '--quiet', '--require-hashes', '--only-binary=:all:'];
    await must(inside, [...pip, '-r', REQUIREMENTS]);
    const output = join(directory, 'stubs');
    await put(join(output, 'README'), 'made by protoc\n');
    const includes = [`--proto_path=${PROTO}`, `--proto_path=${PROTO}/third-party`];
    const outputs = [`--python_out=${output}`, `--grpc_python_out=${output}`];
    await must(inside, ['-m', 'grpc_tools.protoc', ...includes, ...outputs, ...ownProtoFiles()]);
  });
  return { python: join(place, 'venv/bin/python'), stubs: join(place, 'stubs') };
}
