UPDATE invoice SET state = 'void' WHERE amount < 10;
