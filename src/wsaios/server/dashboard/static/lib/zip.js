// Pack files into a ZIP archive without compression, which images and PDFs do not need.

const MAX_FILES = 0xffff;
const UTF8_NAMES = 0x800;
const FIRST_DAY = 0x21;
const CRC_TABLE = Uint32Array.from({ length: 256 }, (_, value) => {
  for (let bit = 0; bit < 8; bit++) value = value & 1 ? 0xedb88320 ^ (value >>> 1) : value >>> 1;
  return value;
});

function crc32(bytes) {
  let crc = -1;
  for (let at = 0; at < bytes.length; at++) crc = CRC_TABLE[(crc ^ bytes[at]) & 255] ^ (crc >>> 8);
  return ~crc >>> 0;
}

const short = (value) => [value & 255, (value >>> 8) & 255];
const long = (value) => [...short(value), ...short(value >>> 16)];

/** Return the archive as a Blob. The layout is that of PKWARE's APPNOTE.TXT, section 4.3. */
export async function zip(files) {
  if (files.length > MAX_FILES) throw new RangeError(`A ZIP file can be made of at most ${MAX_FILES} files.`);
  const [content, directory] = [[], []];
  let offset = 0;
  for (const file of files) {
    const name = new TextEncoder().encode(file.name);
    const crc = crc32(new Uint8Array(await file.arrayBuffer()));
    const shared = [
      [20, UTF8_NAMES, 0, 0, FIRST_DAY].map(short),
      [crc, file.size, file.size].map(long),
      [name.length, 0].map(short),
    ].flat(2);
    const header = Uint8Array.of(...long(0x04034b50), ...shared, ...name);
    content.push(header, file);
    directory.push(
      Uint8Array.of(...long(0x02014b50), ...short(20), ...shared, ...Array(10).fill(0), ...long(offset), ...name),
    );
    offset += header.length + file.size;
  }
  const listing = new Blob(directory);
  const end = [
    long(0x06054b50),
    [0, 0, files.length, files.length].map(short),
    [listing.size, offset].map(long),
    short(0),
  ].flat(2);
  return new Blob([...content, listing, Uint8Array.from(end)]);
}
