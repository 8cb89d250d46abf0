ALTER TYPE state ADD VALUE 'void';
