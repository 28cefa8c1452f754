/** Builds the smallest Android manifest, Windows executable and installer that the signing tools accept. */

const u16 = (...values: number[]) => Buffer.from(Uint16Array.from(values).buffer);
const u32 = (...values: number[]) => Buffer.from(Uint32Array.from(values).buffer);

/** A chunk of Android's binary XML: type, header size, total size, the rest of the header, and the body. */
function chunk(type: number, header: Buffer, ...body: Buffer[]): Buffer {
  const rest = Buffer.concat([header, ...body]);
  return Buffer.concat([u16(type, 8 + header.length), u32(8 + rest.length), rest]);
}

/** `<manifest><uses-sdk android:minSdkVersion="21"/></manifest>`. Version 21 needs the v1, v2 and v3 schemes. */
export function androidManifest(): Buffer {
  const strings = ['minSdkVersion', 'manifest', 'uses-sdk'].map((text) =>
    Buffer.concat([u16(text.length), Buffer.from(text.padEnd(15, '\0'), 'utf16le')]),
  );
  const none = 0xffffffff;
  const start = (name: number, ...attributes: Buffer[]) =>
    chunk(0x102, u32(1, none), u32(none, name), u16(20, 20, attributes.length, 0, 0, 0), ...attributes);
  const end = (name: number) => chunk(0x103, u32(1, none), u32(none, name));
  const minSdkVersion = Buffer.concat([u32(none, 0, none), u16(8, 0x1000), u32(21)]);
  return chunk(
    0x3,
    Buffer.alloc(0),
    chunk(0x1, u32(strings.length, 0, 0, 40, 0), u32(0, 32, 64), ...strings),
    // The resource ID of the first string.
    chunk(0x180, Buffer.alloc(0), u32(0x0101020c)),
    start(1),
    start(2, minSdkVersion),
    end(2),
    end(1),
  );
}

/** A PE32+ console program for x86-64, with one section that holds a return instruction. */
export function windowsExecutable(): Buffer {
  const file = Buffer.alloc(0x400);
  file.write('MZ');
  file.writeUInt32LE(0x40, 0x3c);
  const coffHeader = [Buffer.from('PE\0\0'), u16(0x8664, 1), u32(0, 0, 0), u16(240, 0x22)];
  const optionalHeader = [
    u16(0x20b, 0),
    // Sizes, entry point, code base, image base, and the alignment of sections and of the file.
    u32(0x200, 0, 0, 0x1000, 0x1000, 0x400000, 0, 0x1000, 0x200),
    u16(6, 0, 0, 0, 6, 0),
    u32(0, 0x2000, 0x200, 0),
    u16(3, 0),
    // Stack and heap sizes, loader flags, and 16 empty data directories.
    u32(0x1000, 0, 0x1000, 0, 0x1000, 0, 0x1000, 0, 0, 16),
    Buffer.alloc(16 * 8),
  ];
  const section = [Buffer.from('.text\0\0\0'), u32(1, 0x1000, 0x200, 0x200, 0, 0, 0, 0x60000020)];
  Buffer.concat([...coffHeader, ...optionalHeader, ...section]).copy(file, 0x40);
  file[0x200] = 0xc3;
  return file;
}

/** A compound file of three sectors: the header, the allocation table, and a directory with one empty stream. */
export function windowsInstaller(): Buffer {
  const [end, none] = [0xfffffffe, 0xffffffff];
  const sector = (fill: number, ...parts: Buffer[]) => {
    const bytes = Buffer.alloc(512, fill);
    Buffer.concat(parts).copy(bytes);
    return bytes;
  };
  const entry = (name: string, type: number, child: number) =>
    Buffer.concat([
      Buffer.from(name.padEnd(32, '\0'), 'utf16le'),
      u16(2 * name.length + 2, 0x100 | type),
      u32(none, none, child),
      Buffer.alloc(36),
      u32(end, 0, 0),
    ]);
  const magic = Buffer.from('d0cf11e0a1b11ae1', 'hex');
  return Buffer.concat([
    sector(
      0xff,
      magic,
      Buffer.alloc(16),
      u16(0x3e, 3, 0xfffe, 9, 6, 0, 0, 0),
      u32(0, 1, 1, 0, 4096, end, 0, end, 0, 0),
    ),
    sector(0xff, u32(0xfffffffd, end)),
    sector(0, entry('Root Entry', 5, 1), entry('Data', 2, none)),
  ]);
}
