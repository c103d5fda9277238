// Gives a cluster a history that has something of everything: transfers, failures, memos, nonces, lookup tables, stakes, tokens of both programs.
// `load` answers with the names that requests use for what it made, and tells `aboutToSend` of some signatures before anybody else can know them.
import { readFileSync } from 'node:fs';
import bs58 from 'bs58';
import {
  AddressLookupTableProgram, Authorized, ComputeBudgetProgram, Connection, Keypair, LAMPORTS_PER_SOL, Lockup, NONCE_ACCOUNT_LENGTH, NonceAccount,
  PublicKey, StakeProgram, SystemProgram, Transaction, TransactionInstruction, TransactionMessage, VersionedTransaction,
} from '@solana/web3.js';

const TOKEN = new PublicKey('TokenkegQfeZyiNwAJbNbGKPFXCWuBvf9Ss623VQ5DA');
const TOKEN_2022 = new PublicKey('TokenzQdBNbLqP5VEhdkAS6EPFLC1PHnBqCXEpPxuEb');
const ASSOCIATED = new PublicKey('ATokenGPvbdGVxr1b2hvZbsiqW5xWH25efTNsLJA8knL');
const MEMO = new PublicKey('MemoSq4gqABAXKb96qnH8TysNcWxMyWCqXgDLGmfcHr');

export const keypair = (file) => Keypair.fromSecretKey(new Uint8Array(JSON.parse(readFileSync(file, 'utf8'))));
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
const amount = (value) => { const bytes = Buffer.alloc(8); bytes.writeBigUInt64LE(BigInt(value)); return bytes; };
const meta = (pubkey, flags = '') => ({ pubkey, isSigner: flags.includes('s'), isWritable: flags.includes('w') });
const instruction = (programId, keys, data = []) => new TransactionInstruction({ programId, keys, data: Buffer.from(data) });
const memo = (text) => instruction(MEMO, [], Buffer.from(text));

export async function load(url, keys, aboutToSend) {
  const connection = new Connection(url, 'confirmed');
  const faucet = keypair(`${keys}/faucet.json`);
  const vote = keypair(`${keys}/vote-0.json`).publicKey;
  let sent = 0;
  const [payer, recipient, other, poor] = Array.from({ length: 4 }, () => Keypair.generate());

  async function landed(signature) {
    for (let tries = 0; tries < 300; tries += 1) {
      const { value: [status] } = await connection.getSignatureStatuses([signature]);
      if (status && status.confirmationStatus !== 'processed') return signature;
      await sleep(100);
    }
    throw new Error(`${signature} did not land in 30 s`);
  }
  async function send(instructions, signers, skipPreflight = false) {
    const transaction = new Transaction().add(...instructions);
    transaction.recentBlockhash = (await connection.getLatestBlockhash()).blockhash;
    transaction.feePayer = signers[0].publicKey;
    transaction.sign(...signers);
    sent += 1;
    if (sent % 5 === 1) await aboutToSend(bs58.encode(transaction.signature));
    return landed(await connection.sendRawTransaction(transaction.serialize(), { skipPreflight }));
  }
  const transfer = (from, to, lamports) => SystemProgram.transfer({ fromPubkey: from, toPubkey: to, lamports });
  const created = async (account, space, programId) => SystemProgram.createAccount({
    fromPubkey: payer.publicKey, newAccountPubkey: account.publicKey, space, programId,
    lamports: await connection.getMinimumBalanceForRentExemption(space),
  });

  const names = { payer: payer.publicKey, recipient: recipient.publicKey, other: other.publicKey, vote };
  names.leader = keypair(`${keys}/identity-0.json`).publicKey;
  names.leaderStake = keypair(`${keys}/stake-0.json`).publicKey;
  names.airdrop = await send([transfer(faucet.publicKey, payer.publicKey, 100 * LAMPORTS_PER_SOL)], [faucet]);
  names.transfer = await send([transfer(payer.publicKey, recipient.publicKey, LAMPORTS_PER_SOL)], [payer]);
  await send([transfer(payer.publicKey, poor.publicKey, LAMPORTS_PER_SOL / 100)], [payer]);
  names.failed = await send([transfer(poor.publicKey, recipient.publicKey, LAMPORTS_PER_SOL)], [poor], true);
  names.memo = await send([
    ComputeBudgetProgram.setComputeUnitPrice({ microLamports: 5_000 }), ComputeBudgetProgram.setComputeUnitLimit({ units: 50_000 }),
    memo('hello'), memo('world'), transfer(payer.publicKey, recipient.publicKey, 1),
  ], [payer]);

  const nonce = Keypair.generate();
  names.nonce = nonce.publicKey;
  await send([...SystemProgram.createNonceAccount({
    fromPubkey: payer.publicKey, noncePubkey: nonce.publicKey, authorizedPubkey: payer.publicKey,
    lamports: await connection.getMinimumBalanceForRentExemption(NONCE_ACCOUNT_LENGTH),
  }).instructions], [payer, nonce]);

  // Two more that are signed and never sent: one for preflights and simulations, one with the nonce.
  const stored = NonceAccount.fromAccountData((await connection.getAccountInfo(nonce.publicKey)).data);
  const durable = new Transaction({ feePayer: payer.publicKey, nonceInfo: {
    nonce: stored.nonce, nonceInstruction: SystemProgram.nonceAdvance({ noncePubkey: nonce.publicKey, authorizedPubkey: payer.publicKey }),
  } }).add(transfer(payer.publicKey, recipient.publicKey, 5));
  durable.sign(payer);
  names.durableTransaction = durable.serialize().toString('base64');

  for (const [name, program] of [['token', TOKEN], ['token2022', TOKEN_2022]]) {
    const [mint, account] = [Keypair.generate(), Keypair.generate()];
    await send([
      await created(mint, 82, program), instruction(program, [meta(mint.publicKey, 'w')], [20, 6, ...payer.publicKey.toBytes(), 0]),
      await created(account, 165, program), instruction(program, [meta(account.publicKey, 'w'), meta(mint.publicKey)], [18, ...payer.publicKey.toBytes()]),
      instruction(program, [meta(mint.publicKey, 'w'), meta(account.publicKey, 'w'), meta(payer.publicKey, 's')], [7, ...amount(1_234_567)]),
    ], [payer, mint, account]);
    const [associated] = PublicKey.findProgramAddressSync([recipient.publicKey.toBytes(), program.toBytes(), mint.publicKey.toBytes()], ASSOCIATED);
    names[`${name}Transfer`] = await send([
      instruction(ASSOCIATED, [
        meta(payer.publicKey, 'sw'), meta(associated, 'w'), meta(recipient.publicKey), meta(mint.publicKey), meta(SystemProgram.programId), meta(program),
      ]),
      instruction(program, [meta(account.publicKey, 'w'), meta(mint.publicKey), meta(associated, 'w'), meta(payer.publicKey, 's')], [12, ...amount(250_000), 6]),
      instruction(program, [meta(account.publicKey, 'w'), meta(other.publicKey), meta(payer.publicKey, 's')], [4, ...amount(77)]),
    ], [payer]);
    Object.assign(names, { [`${name}Mint`]: mint.publicKey, [`${name}Account`]: account.publicKey, [`${name}Associated`]: associated });
  }

  const stake = Keypair.generate();
  names.stake = stake.publicKey;
  names.delegated = await send([
    ...StakeProgram.createAccount({
      fromPubkey: payer.publicKey, stakePubkey: stake.publicKey, authorized: new Authorized(payer.publicKey, payer.publicKey),
      lockup: new Lockup(0, 1_000, payer.publicKey), lamports: 5 * LAMPORTS_PER_SOL,
    }).instructions,
    ...StakeProgram.delegate({ stakePubkey: stake.publicKey, authorizedPubkey: payer.publicKey, votePubkey: vote }).instructions,
  ], [payer, stake]);

  const recentSlot = await connection.getSlot('finalized');
  // Only blocks after it know of it, and under Alpenglow this may be the newest one.
  await sleep(1_000);
  const [create, table] = AddressLookupTableProgram.createLookupTable({ authority: payer.publicKey, payer: payer.publicKey, recentSlot });
  names.table = table;
  await send([create, AddressLookupTableProgram.extendLookupTable({
    payer: payer.publicKey, authority: payer.publicKey, lookupTable: table, addresses: [recipient.publicKey, other.publicKey, SystemProgram.programId],
  })], [payer]);
  // New entries of a table can be used from the next slot on.
  const extendedIn = await connection.getSlot();
  while (await connection.getSlot() < extendedIn + 2) await sleep(100);
  const { value: lookup } = await connection.getAddressLookupTable(table);
  const versioned = (lamports, { blockhash }) => {
    const instructions = [transfer(payer.publicKey, recipient.publicKey, lamports), memo('by a table')];
    const message = new TransactionMessage({ payerKey: payer.publicKey, recentBlockhash: blockhash, instructions }).compileToV0Message([lookup]);
    const transaction = new VersionedTransaction(message);
    transaction.sign([payer]);
    return transaction;
  };
  names.versioned = await landed(await connection.sendTransaction(versioned(7, await connection.getLatestBlockhash())));

  // Every slot a transfer, over the end of an epoch.
  const { epoch } = await connection.getEpochInfo();
  for (let count = 0; count < 40 || (await connection.getEpochInfo()).epoch < epoch + 1; count += 1) {
    names.lastTransfer = await send([transfer(payer.publicKey, (count % 2 ? recipient : other).publicKey, LAMPORTS_PER_SOL / 100 + count)], [payer]);
  }

  // What is asked for, as texts.
  return {
    names: Object.fromEntries(Object.entries(names).map(([name, value]) => [name, value.toString()])),
    // Signed with the last blockhash there is, once the chain stands still.
    async unsent(connection) {
      const { blockhash } = await connection.getLatestBlockhash('processed');
      const legacy = (instructions, signer = payer) => {
        const transaction = new Transaction({ feePayer: signer.publicKey, recentBlockhash: blockhash }).add(...instructions);
        transaction.sign(signer);
        return transaction;
      };
      const good = legacy([transfer(payer.publicKey, recipient.publicKey, 11), memo('unsent')]);
      const tooMuch = legacy([transfer(payer.publicKey, recipient.publicKey, 5_000 * LAMPORTS_PER_SOL)]);
      const forged = Buffer.from(good.serialize());
      forged[5] ^= 1;
      const stale = new Transaction({ feePayer: payer.publicKey, recentBlockhash: PublicKey.default.toString() }).add(transfer(payer.publicKey, other.publicKey, 1));
      stale.sign(payer);
      const v0 = versioned(13, { blockhash });
      return {
        blockhash,
        transaction: good.serialize().toString('base64'),
        tokenTransaction: legacy([instruction(TOKEN, [
          meta(new PublicKey(names.tokenAccount), 'w'), meta(new PublicKey(names.tokenMint)), meta(new PublicKey(names.tokenAssociated), 'w'), meta(payer.publicKey, 's'),
        ], [12, ...amount(9), 6])]).serialize().toString('base64'),
        versionedTransaction: Buffer.from(v0.serialize()).toString('base64'),
        tooMuch: tooMuch.serialize().toString('base64'),
        stale: stale.serialize().toString('base64'),
        forged: forged.toString('base64'),
        message: good.serializeMessage().toString('base64'),
        versionedMessage: Buffer.from(v0.message.serialize()).toString('base64'),
        poorTransaction: legacy([transfer(other.publicKey, payer.publicKey, 1)], other).serialize().toString('base64'),
      };
    },
  };
}
