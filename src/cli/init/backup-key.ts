/** The key for encrypted backups. The nodes get only its public half. */
import { generateX25519Identity, identityToRecipient } from 'age-encryption';
import { identitiesIn } from '../../backup/identities.ts';
import type { Folder } from './folder.ts';
import { BACKUP_KEY_FILE, SETTINGS_FILE } from './layout.ts';

const HEADER = '# Without this file, nobody can restore the encrypted backups. Keep a copy elsewhere.\n';
const DIRECTIVE = 'backup-encrypt-to';

/**
 * Adds a key to the file, and puts it into the settings in place of the earlier ones, which stay in the file
 * for the older backups. Unless `isUsed`, its line is a comment.
 */
export async function addBackupKey(folder: Folder, isUsed: boolean): Promise<void> {
  const text = folder.find(BACKUP_KEY_FILE);
  const earlier = text === null ? [] : identitiesIn(folder.pathOf(BACKUP_KEY_FILE), text);
  const identity = await generateX25519Identity();
  const recipient = await identityToRecipient(identity);
  folder.set(
    BACKUP_KEY_FILE,
    `${(text ?? HEADER).trimEnd()}\n# created: ${new Date().toISOString()}\n# public key: ${recipient}\n${identity}\n`,
  );

  const line = `${DIRECTIVE} ${recipient}`;
  let settings = folder.get(SETTINGS_FILE);
  for (const each of earlier) settings = settings.replaceAll(await identityToRecipient(each), recipient);
  if (!settings.includes(recipient))
    settings = `${settings.trimEnd()}\n\n# Encrypts backups, so that only backup.key opens them.\n# ${line}\n`;
  folder.set(SETTINGS_FILE, isUsed ? settings.replace(new RegExp(`^#\\s*${line}`, 'm'), line) : settings);
}
